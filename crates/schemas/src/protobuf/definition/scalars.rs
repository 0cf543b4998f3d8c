//! Converts the scalar values of options and defaults between text and the wire.

use milena_base::protobuf::{unzigzag, zigzag};

use crate::protobuf::scalar::Scalar;
use crate::protobuf::syntax::literals::{float, integer};
use crate::protobuf::syntax::tree::Value;
use crate::protobuf::wire::{Raw, WireValue};

/// Returns `None` if the value does not have the type.
pub fn encode(scalar: Scalar, value: &Value) -> Option<WireValue> {
    if let (Value::Text(bytes), false) = (value, scalar.is_numeric()) {
        return Some(WireValue::Bytes(bytes.clone()));
    }
    let word = value.word()?;
    Some(match scalar {
        Scalar::Double => WireValue::Bits64(float(word)?.to_bits()),
        Scalar::Float => WireValue::Bits32((float(word)? as f32).to_bits()),
        Scalar::Int32 => WireValue::signed(narrow::<i32>(word)?.into()),
        Scalar::Int64 => WireValue::signed(narrow(word)?),
        Scalar::Uint32 => WireValue::Varint(narrow::<u32>(word)?.into()),
        Scalar::Uint64 => WireValue::Varint(narrow(word)?),
        Scalar::Sint32 => WireValue::Varint(zigzag(narrow::<i32>(word)?.into())),
        Scalar::Sint64 => WireValue::Varint(zigzag(narrow(word)?)),
        Scalar::Fixed32 => WireValue::Bits32(narrow(word)?),
        Scalar::Fixed64 => WireValue::Bits64(narrow(word)?),
        Scalar::Sfixed32 => WireValue::Bits32(narrow::<i32>(word)?.cast_unsigned()),
        Scalar::Sfixed64 => WireValue::Bits64(narrow::<i64>(word)?.cast_unsigned()),
        Scalar::Bool => match word {
            "true" | "True" | "t" | "1" => WireValue::Varint(1),
            "false" | "False" | "f" | "0" => WireValue::Varint(0),
            _ => return None,
        },
        Scalar::String | Scalar::Bytes => return None,
    })
}

fn narrow<T: TryFrom<i128>>(word: &str) -> Option<T> {
    integer(word)?.try_into().ok()
}

/// Returns `None` if the wire type does not match.
pub fn decode(scalar: Scalar, raw: Raw<'_>) -> Option<Value> {
    let shorten = |word: String| word.trim_end_matches(".0").to_ascii_lowercase();
    Some(Value::Word(match (scalar, raw) {
        (Scalar::String | Scalar::Bytes, Raw::Bytes(bytes)) => {
            return Some(Value::Text(bytes.into()));
        }
        (Scalar::Double, Raw::Bits64(bits)) => shorten(format!("{:?}", f64::from_bits(bits))),
        (Scalar::Float, Raw::Bits32(bits)) => shorten(format!("{:?}", f32::from_bits(bits))),
        (Scalar::Int32, Raw::Varint(value)) => (value as i32).to_string(),
        (Scalar::Uint32, Raw::Varint(value)) => (value as u32).to_string(),
        (Scalar::Int64, Raw::Varint(value)) | (Scalar::Sfixed64, Raw::Bits64(value)) => {
            value.cast_signed().to_string()
        }
        (Scalar::Uint64, Raw::Varint(value)) | (Scalar::Fixed64, Raw::Bits64(value)) => {
            value.to_string()
        }
        (Scalar::Sint32 | Scalar::Sint64, Raw::Varint(value)) => unzigzag(value).to_string(),
        (Scalar::Fixed32, Raw::Bits32(value)) => value.to_string(),
        (Scalar::Sfixed32, Raw::Bits32(value)) => value.cast_signed().to_string(),
        (Scalar::Bool, Raw::Varint(value)) => (value != 0).to_string(),
        _ => return None,
    }))
}

/// Returns the one spelling of a value, such as `16` for `0x10`; `None` if it has another type.
pub fn canonical(scalar: Scalar, value: &Value) -> Option<Value> {
    decode(scalar, encode(scalar, value)?.as_raw())
}
