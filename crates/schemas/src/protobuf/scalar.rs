//! The scalar types of Protobuf.

use milena_base::protobuf::Input;

use super::wire::{OTHER_TYPE, Raw};
use crate::decode_failure::DecodeFailure;

/// A scalar type, with its number in `FieldDescriptorProto.Type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scalar {
    Double = 1,
    Float = 2,
    Int64 = 3,
    Uint64 = 4,
    Int32 = 5,
    Fixed64 = 6,
    Fixed32 = 7,
    Bool = 8,
    String = 9,
    Bytes = 12,
    Uint32 = 13,
    Sfixed32 = 15,
    Sfixed64 = 16,
    Sint32 = 17,
    Sint64 = 18,
}

/// The numbers of the other types in `FieldDescriptorProto.Type`.
pub const GROUP_TYPE: i64 = 10;
pub const MESSAGE_TYPE: i64 = 11;
pub const ENUM_TYPE: i64 = 14;

const KEYWORDS: [(Scalar, &str); 15] = [
    (Scalar::String, "string"),
    (Scalar::Int32, "int32"),
    (Scalar::Int64, "int64"),
    (Scalar::Bool, "bool"),
    (Scalar::Double, "double"),
    (Scalar::Float, "float"),
    (Scalar::Bytes, "bytes"),
    (Scalar::Uint32, "uint32"),
    (Scalar::Uint64, "uint64"),
    (Scalar::Sint32, "sint32"),
    (Scalar::Sint64, "sint64"),
    (Scalar::Fixed32, "fixed32"),
    (Scalar::Fixed64, "fixed64"),
    (Scalar::Sfixed32, "sfixed32"),
    (Scalar::Sfixed64, "sfixed64"),
];

impl Scalar {
    pub fn from_keyword(word: &str) -> Option<Self> {
        KEYWORDS.iter().find(|(_, keyword)| *keyword == word).map(|(scalar, _)| *scalar)
    }

    pub fn from_number(number: i64) -> Option<Self> {
        KEYWORDS.iter().map(|(scalar, _)| *scalar).find(|scalar| *scalar as i64 == number)
    }

    pub fn keyword(self) -> &'static str {
        KEYWORDS.iter().find(|(scalar, _)| *scalar == self).map_or("", |(_, keyword)| keyword)
    }

    /// Whether it is a number or a bool, which a repeated field can pack.
    pub fn is_numeric(self) -> bool {
        !matches!(self, Self::String | Self::Bytes)
    }

    /// Whether the keys of a map may have this type.
    pub fn is_key(self) -> bool {
        !matches!(self, Self::Float | Self::Double | Self::Bytes)
    }

    /// Reads one value of a packed field.
    pub fn read<'a>(self, input: &mut Input<'a>) -> Result<Raw<'a>, DecodeFailure> {
        Ok(match self.zero() {
            Raw::Varint(_) => Raw::Varint(input.varint()?),
            Raw::Bits64(_) => Raw::Bits64(u64::from_le_bytes(input.array()?)),
            Raw::Bits32(_) => Raw::Bits32(u32::from_le_bytes(input.array()?)),
            Raw::Bytes(_) | Raw::Group(_) => return Err(OTHER_TYPE.into()),
        })
    }

    /// Returns the value of a missing field.
    pub fn zero<'a>(self) -> Raw<'a> {
        match self {
            Self::Double | Self::Fixed64 | Self::Sfixed64 => Raw::Bits64(0),
            Self::Float | Self::Fixed32 | Self::Sfixed32 => Raw::Bits32(0),
            Self::String | Self::Bytes => Raw::Bytes(&[]),
            Self::Int32 | Self::Uint32 | Self::Sint32 | Self::Bool => Raw::Varint(0),
            Self::Int64 | Self::Uint64 | Self::Sint64 => Raw::Varint(0),
        }
    }
}
