//! Reads the fields of an untrusted Protobuf message.

use milena_base::protobuf::Input;
pub use milena_base::protobuf::{FieldValue, put_bytes};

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
        let mut input = Input(self.0);
        let (number, wire_type) = input.tag().ok()?;
        let value = input.field_value(wire_type).ok()?;
        let raw = self.0.split_off(..self.0.len() - input.0.len())?;
        Some(Field { number, value, raw })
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
