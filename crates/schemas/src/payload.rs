//! How a key or a value references its schema.
//!
//! ```text
//! byte 0 · id, 4 bytes · [Protobuf: message indexes] · data      the usual form
//! byte 1 · GUID, 16 bytes · [Protobuf: message indexes]          the same in a header, before the
//!                                                                 data or instead of it
//! ```

use std::fmt::{self, Display, Formatter};
use std::ops::Deref;

use milena_base::protobuf::Input;

use crate::decode_failure::DecodeFailure;
use crate::scalars::output::put_long;

pub const KEY_HEADER: &str = "__key_schema_id";
pub const VALUE_HEADER: &str = "__value_schema_id";

const MAX_INDEXES: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaId {
    Number(u32),
    /// A hash of the schema, the same in every registry.
    Guid(u128),
}

impl Display for SchemaId {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(id) => write!(formatter, "{id}"),
            Self::Guid(id) => write!(formatter, "{id:032x}"),
        }
    }
}

impl SchemaId {
    /// Whether a key, a value or a header starts with this id.
    #[inline]
    pub fn starts(self, bytes: &[u8]) -> bool {
        match (self, bytes) {
            (Self::Number(id), [0, rest @ ..]) => rest.first_chunk() == Some(&id.to_be_bytes()),
            (Self::Guid(id), [1, rest @ ..]) => rest.first_chunk() == Some(&id.to_be_bytes()),
            _ => false,
        }
    }

    fn read(input: &mut Input<'_>) -> Option<Self> {
        match input.array().ok()? {
            [0] => input.array().ok().map(|id| Self::Number(u32::from_be_bytes(id))),
            [1] => input.array().ok().map(|id| Self::Guid(u128::from_be_bytes(id))),
            _ => None,
        }
    }
}

/// Returns the schema id of a key or a value, without allocating. `header` is the value of its
/// [`KEY_HEADER`] or [`VALUE_HEADER`]; if there is one, only that counts.
pub fn schema_id(bytes: &[u8], header: Option<&[u8]>) -> Option<SchemaId> {
    SchemaId::read(&mut Input(header.unwrap_or(bytes)))
}

/// Returns the bytes that precede the data in the usual form. Only Protobuf has a `message_path`.
pub(crate) fn prefix(id: u32, message_path: Option<&[i64]>) -> Vec<u8> {
    let mut bytes = [&[0][..], &id.to_be_bytes()].concat();
    match message_path {
        None => {}
        // The first message has a short form.
        Some([0]) => bytes.push(0),
        Some(path) => {
            put_long(&mut bytes, path.len() as i64);
            path.iter().for_each(|index| put_long(&mut bytes, *index));
        }
    }
    bytes
}

/// The message indexes of Protobuf.
#[derive(Debug)]
pub(crate) struct MessagePath {
    indexes: [i64; MAX_INDEXES],
    count: usize,
}

impl Deref for MessagePath {
    type Target = [i64];

    fn deref(&self) -> &[i64] {
        &self.indexes[..self.count]
    }
}

/// Writes a GUID as the registry does, with dashes.
pub fn format_uuid(uuid: u128) -> String {
    let digits = format!("{uuid:032x}");
    [0..8, 8..12, 12..16, 16..20, 20..32].map(|part| &digits[part]).join("-")
}

/// A key or a value that references a schema, or appears to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Payload<'a> {
    pub schema: SchemaId,
    /// The bytes after the id in the header, if there is a header.
    header: Option<&'a [u8]>,
    data: &'a [u8],
}

impl<'a> Payload<'a> {
    /// Looks for an id in the header, or else at the beginning of the bytes.
    pub(crate) fn of(bytes: &'a [u8], header: Option<&'a [u8]>) -> Option<Self> {
        if let Some(header) = header {
            let mut rest = Input(header);
            let schema = SchemaId::read(&mut rest)?;
            return Some(Self { schema, header: Some(rest.0), data: bytes });
        }
        let mut rest = Input(bytes);
        let schema = SchemaId::read(&mut rest)?;
        Some(Self { schema, header: None, data: rest.0 })
    }

    /// Returns whether the producer certainly meant a schema. Other formats also start with a zero
    /// byte, especially 8-byte numbers.
    pub(crate) fn is_certain(&self) -> bool {
        self.header.is_some()
            || matches!(self.schema, SchemaId::Number(1..)) && self.data.len() != 3
    }

    /// Returns the data after the id.
    pub(crate) fn data(&self) -> &'a [u8] {
        self.data
    }

    /// Returns the path of a Protobuf message in its schema, and the message bytes.
    pub(crate) fn message(&self) -> Result<(MessagePath, &'a [u8]), DecodeFailure> {
        let mut input = Input(self.header.unwrap_or(self.data));
        let Ok(count @ ..=MAX_INDEXES) = usize::try_from(input.zigzag()?) else {
            return Err("it has no message index".into());
        };
        let mut path = MessagePath { indexes: [0; MAX_INDEXES], count };
        for index in &mut path.indexes[..count] {
            *index = input.zigzag()?;
        }
        Ok((path, if self.header.is_some() { self.data } else { input.0 }))
    }
}
