//! Checks that bytes are a message of a schema, without converting it. It allocates only for a
//! group or an error, and an error contains no data.
//!
//! As in every parser, unknown fields and enum numbers are allowed, and an `Any` is not unpacked.

use milena_base::protobuf::Input;

use super::scalar::Scalar;
use super::types::{Kind, MessageType, ProtobufSchema};
use super::wire::{self, OTHER_TYPE, Raw};
use crate::decode_failure::DecodeFailure;

/// The maximum nesting depth of messages, which is that of the encoder.
const MAX_DEPTH: usize = 130;

impl ProtobufSchema {
    /// Checks a message. `path` selects its type in the schema.
    pub fn check(&self, path: &[i64], bytes: &[u8]) -> Result<(), DecodeFailure> {
        // Clients number nested messages differently, so either reading may match.
        let [one, other] = [false, true].map(|maps| self.message_at(path, maps));
        let first = one.or(other).ok_or("its message index is not in the schema")?;
        let check = |index: usize| self.check_message(&self.messages[index], bytes, 1);
        check(first).or_else(|error| match other {
            Some(other) if other != first && check(other).is_ok() => Ok(()),
            _ => Err(error),
        })
    }

    fn check_message(
        &self,
        message: &MessageType,
        bytes: &[u8],
        depth: usize,
    ) -> Result<(), DecodeFailure> {
        if let Some(problem) = &message.problem {
            return Err(problem.clone());
        }
        if depth > MAX_DEPTH {
            return Err(format!("it is nested more than {MAX_DEPTH} levels deep").into());
        }
        let mut input = Input(bytes);
        while !input.is_empty() {
            let mut at_tag = input;
            let (number, value) = wire::field(&mut input).map_err(|error| {
                let number = at_tag.tag().ok().and_then(|(number, _)| u32::try_from(number).ok());
                match number.and_then(|number| message.field(number)) {
                    Some(field) => error.within(&field.name),
                    None => error,
                }
            })?;
            let Some(field) = message.field(number) else { continue };
            let checked = match field.kind {
                Kind::Scalar(scalar) => check_scalar(scalar, value, field.is_repeated),
                Kind::Enum(_) | Kind::Null => check_scalar(Scalar::Int32, value, field.is_repeated),
                Kind::Message(index) | Kind::Map(_, index) => {
                    // The entry of a map is not a level.
                    let depth = depth + usize::from(matches!(field.kind, Kind::Message(_)));
                    let nested = &self.messages[index];
                    value.message().and_then(|bytes| self.check_message(nested, bytes, depth))
                }
            };
            checked.map_err(|error| error.within(&field.name))?;
        }
        check_required(message, bytes)
    }
}

fn check_scalar(scalar: Scalar, value: Raw<'_>, is_repeated: bool) -> Result<(), DecodeFailure> {
    match (scalar.zero(), value) {
        (_, Raw::Bytes(text)) if scalar == Scalar::String => {
            str::from_utf8(text).map(drop).map_err(|_| "a string is not UTF-8".into())
        }
        (zero, _) if std::mem::discriminant(&zero) == std::mem::discriminant(&value) => Ok(()),
        (_, Raw::Bytes(packed)) if is_repeated => {
            let mut packed = Input(packed);
            while !packed.is_empty() {
                scalar.read(&mut packed)?;
            }
            Ok(())
        }
        _ => Err(OTHER_TYPE.into()),
    }
}

/// Reads the message once more for every 128 required fields.
fn check_required(message: &MessageType, bytes: &[u8]) -> Result<(), DecodeFailure> {
    for required in message.required.chunks(128) {
        let mut present = 0_u128;
        for field in wire::fields(bytes) {
            let index = message.indexes.get(&field?.0);
            if let Some(position) = index.and_then(|index| required.binary_search(index).ok()) {
                present |= 1 << position;
            }
        }
        if let Some(index) = required.get(present.trailing_ones() as usize) {
            let name = &message.fields[*index as usize].name;
            return Err(format!("the required field {name:?} is missing").into());
        }
    }
    Ok(())
}
