//! Reads and writes the fields of a binary message, without its schema.

use milena_base::protobuf::{FieldValue, Input, put_varint};

use crate::decode_failure::DecodeFailure;

const MAX_GROUPS: usize = 64;
pub const OTHER_TYPE: &str = "a field's type does not match the schema";

/// A wire value, before its schema type is known.
#[derive(Clone, Copy, Debug)]
pub enum Raw<'a> {
    Varint(u64),
    Bits64(u64),
    Bits32(u32),
    Bytes(&'a [u8]),
    /// The fields of a group.
    Group(&'a [u8]),
}

impl<'a> Raw<'a> {
    /// Returns the fields of a nested message.
    pub fn message(self) -> Result<&'a [u8], DecodeFailure> {
        match self {
            Self::Bytes(bytes) | Self::Group(bytes) => Ok(bytes),
            _ => Err(OTHER_TYPE.into()),
        }
    }
}

/// A value without its field number.
pub enum WireValue {
    Varint(u64),
    Bits64(u64),
    Bits32(u32),
    Bytes(Vec<u8>),
}

impl WireValue {
    pub fn signed(value: i64) -> Self {
        Self::Varint(value.cast_unsigned())
    }

    pub fn as_raw(&self) -> Raw<'_> {
        match self {
            Self::Varint(value) => Raw::Varint(*value),
            Self::Bits64(value) => Raw::Bits64(*value),
            Self::Bits32(value) => Raw::Bits32(*value),
            Self::Bytes(bytes) => Raw::Bytes(bytes),
        }
    }

    pub fn is_zero(&self) -> bool {
        match self {
            Self::Varint(value) | Self::Bits64(value) => *value == 0,
            Self::Bits32(value) => *value == 0,
            Self::Bytes(bytes) => bytes.is_empty(),
        }
    }

    pub fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Varint(value) => put_varint(out, *value),
            Self::Bits64(value) => out.extend(value.to_le_bytes()),
            Self::Bits32(value) => out.extend(value.to_le_bytes()),
            Self::Bytes(bytes) => {
                put_varint(out, bytes.len() as u64);
                out.extend_from_slice(bytes);
            }
        }
    }

    pub fn put_field(&self, number: u32, out: &mut Vec<u8>) {
        let wire_type = match self {
            Self::Varint(_) => 0,
            Self::Bits64(_) => 1,
            Self::Bytes(_) => 2,
            Self::Bits32(_) => 5,
        };
        put_tag(number, wire_type, out);
        self.put(out);
    }
}

pub fn put_tag(number: u32, wire_type: u64, out: &mut Vec<u8>) {
    put_varint(out, u64::from(number) << 3 | wire_type);
}

/// Reads the number of a field and its value.
pub fn field<'a>(input: &mut Input<'a>) -> Result<(u32, Raw<'a>), DecodeFailure> {
    let (number, wire_type) = tag(input)?;
    if wire_type == 3 {
        return Ok((number, Raw::Group(group(number, input)?)));
    }
    let value = match input.field_value(wire_type)? {
        FieldValue::Varint(value) => Raw::Varint(value),
        FieldValue::Fixed64(bits) => Raw::Bits64(bits),
        FieldValue::Fixed32(bits) => Raw::Bits32(bits),
        FieldValue::Bytes(bytes) => Raw::Bytes(bytes),
    };
    Ok((number, value))
}

fn tag(input: &mut Input<'_>) -> Result<(u32, u8), DecodeFailure> {
    let (number, wire_type) = input.tag()?;
    let number = u32::try_from(number).ok().filter(|number| *number > 0);
    Ok((number.ok_or("a field has no valid number")?, wire_type))
}

/// Returns the bytes of a group's fields, up to its end tag.
fn group<'a>(number: u32, input: &mut Input<'a>) -> Result<&'a [u8], DecodeFailure> {
    let whole = input.0;
    let mut open = vec![number];
    loop {
        let length = whole.len() - input.0.len();
        let before = *input;
        match tag(input)? {
            (number, 3) if open.len() < MAX_GROUPS => open.push(number),
            (_, 3) => return Err("its groups are nested too deeply".into()),
            (number, 4) if open.pop() == Some(number) => {
                if open.is_empty() {
                    return Ok(whole.get(..length).unwrap_or_default());
                }
            }
            (_, 4) => return Err("a group end has no matching start".into()),
            _ => {
                *input = before;
                field(input)?;
            }
        }
    }
}

/// Returns the fields of a message. They end after the first error.
pub fn fields(bytes: &[u8]) -> impl Iterator<Item = Result<(u32, Raw<'_>), DecodeFailure>> {
    let mut input = Input(bytes);
    std::iter::from_fn(move || {
        let next = (!input.is_empty()).then(|| field(&mut input))?;
        if next.is_err() {
            input = Input(&[]);
        }
        Some(next)
    })
}

/// Returns every value of a field.
pub fn values(bytes: &[u8], wanted: u32) -> impl Iterator<Item = Result<Raw<'_>, DecodeFailure>> {
    fields(bytes).filter_map(move |field| match field {
        Ok((number, value)) => (number == wanted).then_some(Ok(value)),
        Err(error) => Some(Err(error)),
    })
}

/// Returns the last value of a field; `None` if it is missing.
pub fn last(bytes: &[u8], wanted: u32) -> Result<Option<Raw<'_>>, DecodeFailure> {
    values(bytes, wanted).last().transpose()
}

/// Returns the last number in a field; zero if it is missing.
pub fn last_number(bytes: &[u8], wanted: u32) -> Result<i64, DecodeFailure> {
    match last(bytes, wanted)? {
        None => Ok(0),
        Some(Raw::Varint(value)) => Ok(value.cast_signed()),
        Some(_) => Err(OTHER_TYPE.into()),
    }
}

/// Returns the last bytes in a field; empty if it is missing.
pub fn last_bytes(bytes: &[u8], wanted: u32) -> Result<&[u8], DecodeFailure> {
    match last(bytes, wanted)? {
        None => Ok(&[]),
        Some(Raw::Bytes(value)) => Ok(value),
        Some(_) => Err(OTHER_TYPE.into()),
    }
}
