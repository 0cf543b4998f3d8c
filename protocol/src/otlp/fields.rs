//! Reads the fields of an untrusted Protobuf message.

/// An error from processing an OTLP message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OtlpError {
    /// The message is truncated or has a field with an unknown wire type.
    #[error("the payload is not valid OTLP metrics in Protobuf")]
    Malformed,
    /// The result would exceed its limit.
    #[error("the metrics are too large")]
    TooLarge,
}

/// The value of a field, by wire type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldValue<'a> {
    /// An integer, a boolean or an enum.
    Varint(u64),
    /// A `fixed64` or the bits of a `double`.
    Fixed64(u64),
    /// A `fixed32` or the bits of a `float`.
    Fixed32(u32),
    /// A string, bytes, a message or a packed list.
    Bytes(&'a [u8]),
}

/// A field of a message.
#[derive(Clone, Copy, Debug)]
pub struct Field<'a> {
    /// The field's number in the schema.
    pub number: u64,
    pub value: FieldValue<'a>,
    /// The encoded field, including its number.
    pub raw: &'a [u8],
}

/// An iterator over the fields of a message. It ends after the first error.
#[derive(Clone, Copy, Debug)]
pub struct Fields<'a>(pub &'a [u8]);

impl<'a> Iterator for Fields<'a> {
    type Item = Result<Field<'a>, OtlpError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.0.is_empty() {
            return None;
        }
        let field = self.read();
        if field.is_none() {
            self.0 = &[];
        }
        Some(field.ok_or(OtlpError::Malformed))
    }
}

impl<'a> Fields<'a> {
    fn read(&mut self) -> Option<Field<'a>> {
        const VARINT: u64 = 0;
        const FIXED_64: u64 = 1;
        const BYTES: u64 = 2;
        const FIXED_32: u64 = 5;
        let whole = self.0;
        let tag = self.varint()?;
        let value = match tag & 7 {
            VARINT => FieldValue::Varint(self.varint()?),
            FIXED_64 => FieldValue::Fixed64(u64::from_le_bytes(self.array()?)),
            FIXED_32 => FieldValue::Fixed32(u32::from_le_bytes(self.array()?)),
            BYTES => {
                let length = usize::try_from(self.varint()?).ok()?;
                let (bytes, rest) = self.0.split_at_checked(length)?;
                self.0 = rest;
                FieldValue::Bytes(bytes)
            }
            _ => return None,
        };
        let raw = whole.get(..whole.len() - self.0.len())?;
        Some(Field { number: tag >> 3, value, raw })
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.0.split_first_chunk::<N>()?;
        self.0 = rest;
        Some(*taken)
    }

    /// Reads a base-128 varint.
    fn varint(&mut self) -> Option<u64> {
        let mut value = 0_u64;
        for shift in (0..64).step_by(7) {
            let [byte] = self.array()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Some(value);
            }
        }
        None
    }
}

/// Returns the contents of all length-delimited fields with this number.
pub(super) fn parts(message: &[u8], number: u64) -> impl Iterator<Item = Result<&[u8], OtlpError>> {
    Fields(message).filter_map(move |field| match field {
        Ok(Field { value: FieldValue::Bytes(bytes), number: found, .. }) if found == number => {
            Some(Ok(bytes))
        }
        Ok(_) => None,
        Err(error) => Some(Err(error)),
    })
}

/// Returns the last string with this field number, or an empty string if there is none.
pub(super) fn text(message: &[u8], number: u64) -> Result<&str, OtlpError> {
    let last = parts(message, number).last().transpose()?.unwrap_or_default();
    std::str::from_utf8(last).map_err(|_| OtlpError::Malformed)
}

/// Appends a base-128 varint.
pub fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Appends a length-delimited field.
pub fn put_bytes(out: &mut Vec<u8>, number: u64, bytes: &[u8]) {
    put_varint(out, number << 3 | 2);
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}
