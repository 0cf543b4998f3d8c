//! Converts binary Protobuf messages to JSON.
//!
//! The fields of a message come in any order, and the parts of one field need not be adjacent. Each
//! message is therefore read twice: first to record where its fields are, in 8 bytes each, then to
//! write them in schema order.

use std::collections::{BTreeMap, HashMap};

use milena_base::protobuf::{Input, unzigzag};

use super::scalar::Scalar;
use super::types::{Field, Kind, MessageType, ProtobufSchema};
use super::well_known::{self, Shape};
use super::wire::{self, OTHER_TYPE, Raw};
use crate::decode_failure::DecodeFailure;
use crate::json::JsonWriter;

#[derive(Clone, Copy, Debug)]
struct Occurrence {
    /// The field's index in the schema.
    index: u32,
    /// The byte position of the field's tag.
    at: u32,
}

impl Occurrence {
    fn value(self, bytes: &[u8]) -> Result<Raw<'_>, DecodeFailure> {
        let mut input = Input(bytes.get(self.at as usize..).unwrap_or_default());
        Ok(wire::field(&mut input)?.1)
    }
}

impl Scalar {
    pub(super) fn write(self, value: Raw<'_>, out: &mut JsonWriter) -> Result<(), DecodeFailure> {
        match (self, value) {
            (Self::Double, Raw::Bits64(bits)) => {
                let number = f64::from_bits(bits);
                out.float(number, number)
            }
            (Self::Float, Raw::Bits32(bits)) => {
                let number = f32::from_bits(bits);
                out.float(number.into(), number)
            }
            // Negative 32-bit numbers are encoded with 64 bits.
            (Self::Int32, Raw::Varint(value)) => out.value(value as i32),
            (Self::Uint32, Raw::Varint(value)) => out.value(value as u32),
            (Self::Int64, Raw::Varint(value)) => out.value(value.cast_signed()),
            (Self::Uint64, Raw::Varint(value)) => out.value(value),
            (Self::Sint32, Raw::Varint(value)) => out.value(unzigzag(u64::from(value as u32))),
            (Self::Sint64, Raw::Varint(value)) => out.value(unzigzag(value)),
            (Self::Bool, Raw::Varint(value)) => out.value(value != 0),
            (Self::Fixed32, Raw::Bits32(value)) => out.value(value),
            (Self::Sfixed32, Raw::Bits32(value)) => out.value(value.cast_signed()),
            (Self::Fixed64, Raw::Bits64(value)) => out.value(value),
            (Self::Sfixed64, Raw::Bits64(value)) => out.value(value.cast_signed()),
            (Self::String, Raw::Bytes(bytes)) => out.text(bytes),
            (Self::Bytes, Raw::Bytes(bytes)) => out.bytes(bytes),
            _ => Err(OTHER_TYPE.into()),
        }
    }

    /// Returns the key of a map entry as a JSON string.
    fn key(self, entry: &[u8], limit: usize) -> Result<String, DecodeFailure> {
        let mut out = JsonWriter::new(limit);
        let quote = if self == Self::String { "" } else { "\"" };
        out.raw(quote)?;
        self.write(wire::last(entry, 1)?.unwrap_or(self.zero()), &mut out)?;
        out.raw(quote)?;
        Ok(out.finish())
    }
}

impl ProtobufSchema {
    /// Converts a message to JSON of at most `limit` bytes. `path` selects its type in the schema.
    pub fn json(&self, path: &[i64], bytes: &[u8], limit: usize) -> Result<String, DecodeFailure> {
        let convert = |index| {
            let mut out = JsonWriter::new(limit);
            self.write_message(index, bytes, &mut out).map(|()| out.finish())
        };
        let (one, other) = match [false, true].map(|maps| self.message_at(path, maps)) {
            [Some(one), Some(other)] if one != other => (one, other),
            [Some(index), _] | [_, Some(index)] => return convert(index),
            [None, None] => return Err(format!("the schema has no message {path:?}").into()),
        };
        // Clients number nested messages differently, so only the bytes can decide.
        let convert_exactly = |index: usize| {
            let known = &self.messages[index].indexes;
            let fits = wire::fields(bytes).all(|it| it.is_ok_and(|it| known.contains_key(&it.0)));
            convert(index).ok().filter(|_| fits)
        };
        match (convert_exactly(one), convert_exactly(other)) {
            (Some(json), None) | (None, Some(json)) => Ok(json),
            (Some(json), Some(same)) if json == same => Ok(json),
            _ => Err(format!("the message index {path:?} is ambiguous after a map field").into()),
        }
    }

    fn write_message(
        &self,
        index: usize,
        bytes: &[u8],
        out: &mut JsonWriter,
    ) -> Result<(), DecodeFailure> {
        let message = &self.messages[index];
        match message.shape {
            Shape::Object => {}
            Shape::Value if well_known::has_infinite_number(bytes)? => {}
            Shape::Wrapper | Shape::Value => return self.write_unwrapped(message, bytes, out),
            Shape::Text(shape) => {
                if let Some(text) = shape.format(bytes)? {
                    return out.string(&text);
                }
            }
            Shape::Any if bytes.is_empty() => return out.raw("{}"),
            Shape::Any => {
                let url = std::str::from_utf8(wire::last_bytes(bytes, 1)?).unwrap_or_default();
                if let Some(held) = url.rsplit('/').next().and_then(|name| self.names.get(name)) {
                    return self.write_any(url, *held, wire::last_bytes(bytes, 2)?, out);
                }
            }
        }
        out.nested(["{", "}"], |out| self.write_fields(message, bytes, out, &mut write_name))
    }

    fn write_unwrapped(
        &self,
        message: &MessageType,
        bytes: &[u8],
        out: &mut JsonWriter,
    ) -> Result<(), DecodeFailure> {
        let mut is_missing = true;
        out.nested(["", ""], |out| {
            self.write_fields(message, bytes, out, &mut |_, _| {
                let is_first = std::mem::take(&mut is_missing);
                if is_first { Ok(()) } else { Err("a value has several types".into()) }
            })
        })?;
        if is_missing { out.raw("null") } else { Ok(()) }
    }

    fn write_any(
        &self,
        url: &str,
        index: usize,
        bytes: &[u8],
        out: &mut JsonWriter,
    ) -> Result<(), DecodeFailure> {
        out.nested(["{", "}"], |out| {
            out.name("@type")?;
            out.string(url)?;
            let message = &self.messages[index];
            if message.shape == Shape::Object {
                return self.write_fields(message, bytes, out, &mut write_name);
            }
            out.name("value")?;
            self.write_message(index, bytes, out)
        })
    }

    /// Writes the fields of a message, each after `name` has written its name.
    fn write_fields(
        &self,
        message: &MessageType,
        bytes: &[u8],
        out: &mut JsonWriter,
        name: &mut dyn FnMut(&Field, &mut JsonWriter) -> Result<(), DecodeFailure>,
    ) -> Result<(), DecodeFailure> {
        if let Some(problem) = &message.problem {
            return Err(problem.clone());
        }
        let present = occurrences(message, bytes, out)?;
        let mut present = present.chunk_by(|one, next| one.index == next.index).peekable();
        let mut defaults = message.defaults.iter().copied().peekable();
        loop {
            let next = present.peek().and_then(|found| found.first()).map(|found| found.index);
            let missing = defaults.peek().copied();
            let Some(index) = next.into_iter().chain(missing).min() else { return Ok(()) };
            defaults.next_if_eq(&index);
            let found = present.next_if(|_| next == Some(index)).unwrap_or_default();
            let field = &message.fields[index as usize];
            name(field, out)?;
            self.write_field(field, bytes, found, out)
                .map_err(|error| error.within(&field.name))?;
        }
    }

    fn write_field(
        &self,
        field: &Field,
        bytes: &[u8],
        found: &[Occurrence],
        out: &mut JsonWriter,
    ) -> Result<(), DecodeFailure> {
        let mut values = found.iter().map(|one| one.value(bytes));
        match field.kind {
            Kind::Map(key, entry) => {
                out.nested(["{", "}"], |out| self.write_entries((key, entry), bytes, found, out))
            }
            kind if field.is_repeated => out.nested(["[", "]"], |out| {
                values.try_for_each(|value| self.write_items(kind, value?, out))
            }),
            kind => self.write_merged(kind, values, out),
        }
    }

    /// Writes the entries of a map. Of several with one key, the last counts.
    fn write_entries(
        &self,
        (key_type, entry): (Scalar, usize),
        bytes: &[u8],
        found: &[Occurrence],
        out: &mut JsonWriter,
    ) -> Result<(), DecodeFailure> {
        let entry = &self.messages[entry];
        let value_type = entry.field(2).ok_or("a map has no values")?.kind;
        let mut last_positions = HashMap::new();
        // An entry that is not declared as one may belong to a list, which can repeat keys.
        for one in found.iter().filter(|_| entry.is_map_entry) {
            let key = key_type.key(one.value(bytes)?.message()?, out.limit())?;
            out.spend(key.len() + size_of::<(String, u32)>())?;
            last_positions.insert(key, one.at);
        }
        for one in found {
            let bytes = one.value(bytes)?.message()?;
            let key = key_type.key(bytes, out.limit())?;
            if last_positions.get(&key).is_none_or(|last| *last == one.at) {
                out.comma()?;
                out.raw(&key)?;
                out.raw(":")?;
                self.write_merged(value_type, wire::values(bytes, 2), out)?;
            }
        }
        Ok(())
    }

    /// Writes a single value that may occur several times. The last scalar counts, and the parts of
    /// a message are merged, which is equivalent to concatenating their bytes.
    fn write_merged<'a>(
        &self,
        kind: Kind,
        values: impl Iterator<Item = Result<Raw<'a>, DecodeFailure>>,
        out: &mut JsonWriter,
    ) -> Result<(), DecodeFailure> {
        let Kind::Message(index) = kind else {
            let zero = if let Kind::Scalar(scalar) = kind { scalar.zero() } else { Raw::Varint(0) };
            return self.write_value(kind, values.last().transpose()?.unwrap_or(zero), out);
        };
        let mut parts = values.map(|value| value?.message()).peekable();
        let first = parts.next().transpose()?.unwrap_or_default();
        if parts.peek().is_none() {
            return self.write_message(index, first, out);
        }
        let mut whole = Vec::new();
        for part in std::iter::once(Ok(first)).chain(parts) {
            let part = part?;
            out.spend(part.len())?;
            whole.extend_from_slice(part);
        }
        self.write_message(index, &whole, out)
    }

    /// Writes one item of a field, or several that are packed into one value.
    fn write_items(
        &self,
        kind: Kind,
        value: Raw<'_>,
        out: &mut JsonWriter,
    ) -> Result<(), DecodeFailure> {
        let item = match kind {
            Kind::Scalar(Scalar::String | Scalar::Bytes) | Kind::Message(_) | Kind::Map(..) => None,
            Kind::Scalar(scalar) => Some(scalar),
            Kind::Enum(_) | Kind::Null => Some(Scalar::Int32),
        };
        let (Some(item), Raw::Bytes(packed)) = (item, value) else {
            out.comma()?;
            return self.write_value(kind, value, out);
        };
        let mut packed = Input(packed);
        while !packed.is_empty() {
            out.comma()?;
            self.write_value(kind, item.read(&mut packed)?, out)?;
        }
        Ok(())
    }

    fn write_value(
        &self,
        kind: Kind,
        value: Raw<'_>,
        out: &mut JsonWriter,
    ) -> Result<(), DecodeFailure> {
        match (kind, value) {
            (Kind::Scalar(scalar), value) => scalar.write(value, out),
            (Kind::Null, Raw::Varint(0)) => out.raw("null"),
            (Kind::Null, value) => Scalar::Int32.write(value, out),
            (Kind::Enum(index), Raw::Varint(value)) => {
                let number = value as i32;
                match self.enums[index].get(&number) {
                    Some(name) => out.string(name),
                    None => out.value(number),
                }
            }
            (Kind::Message(index), value) => self.write_message(index, value.message()?, out),
            _ => Err(OTHER_TYPE.into()),
        }
    }
}

fn write_name(field: &Field, out: &mut JsonWriter) -> Result<(), DecodeFailure> {
    out.name(&field.name)
}

/// Locates the known fields of a message, in schema order. A member of a oneof discards the members
/// before it.
fn occurrences(
    message: &MessageType,
    bytes: &[u8],
    out: &mut JsonWriter,
) -> Result<Vec<Occurrence>, DecodeFailure> {
    let mut present = Vec::new();
    // The first occurrence of each oneof that counts.
    let mut oneofs: BTreeMap<usize, Occurrence> = BTreeMap::new();
    let mut input = Input(bytes);
    while !input.is_empty() {
        let at = u32::try_from(bytes.len() - input.0.len()).map_err(|_| "it is too large")?;
        let (number, value) = wire::field(&mut input)?;
        if let Raw::Group(group) = value {
            // A group has no length, so each level around it reads it again.
            out.spend(group.len())?;
        }
        // A later version of the schema may have more fields.
        let Some(index) = message.indexes.get(&number).copied() else { continue };
        out.spend(size_of::<Occurrence>())?;
        let found = Occurrence { index, at };
        present.push(found);
        if let Some(oneof) = message.fields[index as usize].oneof
            && oneofs.get(&oneof).is_none_or(|first| first.index != index)
        {
            oneofs.insert(oneof, found);
        }
    }
    present.retain(|found| {
        let oneof = message.fields[found.index as usize].oneof;
        oneof.and_then(|oneof| oneofs.get(&oneof)).is_none_or(|first| found.at >= first.at)
    });
    // A record can have very many fields, and this sort needs no memory.
    present.sort_unstable_by_key(|found| (found.index, found.at));
    Ok(present)
}
