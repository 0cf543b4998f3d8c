//! Encodes and decodes any struct of a message, driven by its schema.
//!
//! All structs share these two functions. Generating them for each, as `codec::specialized` does
//! for a few, would multiply the compile time of this crate.

use crate::codec::{Context, DecodeError, Reader, Wire, Writer};
use crate::schema::Field;

/// The value of a field, whatever its type.
pub trait FieldValue {
    /// Appends the value.
    fn write_value(&self, writer: &mut Writer, context: Context);

    /// Replaces the value with the one that is read.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid value in this version.
    fn read_value(&mut self, reader: &mut Reader, context: Context) -> Result<(), DecodeError>;
}

impl<T: Wire> FieldValue for T {
    fn write_value(&self, writer: &mut Writer, context: Context) {
        self.encode(writer, context);
    }

    fn read_value(&mut self, reader: &mut Reader, context: Context) -> Result<(), DecodeError> {
        match T::decode(reader, context) {
            Ok(value) => {
                *self = value;
                Ok(())
            }
            Err(error) => Err(error),
        }
    }
}

/// Appends a struct. `values` are in the order of `fields`; a tagged field that has its default
/// value is `None`.
#[inline(never)]
pub fn encode_struct(
    writer: &mut Writer,
    context: Context,
    fields: &[Field],
    values: &[Option<&dyn FieldValue>],
) {
    let mut tagged = Vec::new();
    for (field, value) in fields.iter().zip(values) {
        let Some(value) = value.filter(|_| field.versions.contains(context.version)) else {
            continue;
        };
        match field.tag {
            None => value.write_value(writer, field_context(field, context)),
            Some(tag) => {
                let mut body = Writer::new();
                value.write_value(&mut body, field_context(field, context));
                tagged.push((tag, body));
            }
        }
    }
    if context.flexible {
        tagged.sort_unstable_by_key(|(tag, _)| *tag);
        writer.uvarint(tagged.len() as u32);
        for (tag, body) in tagged {
            writer.uvarint(tag);
            writer.uvarint(body.written() as u32);
            writer.append(body);
        }
    }
}

/// Reads a struct into `values`, which are in the order of `fields`. Values that the version or the
/// bytes do not contain are left unchanged, and unknown tagged fields are skipped.
///
/// # Errors
/// Fails if the bytes are not a valid struct in this version.
#[inline(never)]
pub fn decode_struct(
    reader: &mut Reader,
    context: Context,
    fields: &[Field],
    values: &mut [&mut dyn FieldValue],
) -> Result<(), DecodeError> {
    for (field, value) in fields.iter().zip(values.iter_mut()) {
        if field.tag.is_none() && field.versions.contains(context.version) {
            value.read_value(reader, field_context(field, context))?;
        }
    }
    if !context.flexible {
        return Ok(());
    }
    reader.tagged_fields(|tag, reader| {
        let is_match =
            |field: &Field| field.tag == Some(tag) && field.versions.contains(context.version);
        match fields.iter().zip(values.iter_mut()).find(|(field, _)| is_match(field)) {
            Some((field, value)) => {
                value.read_value(reader, field_context(field, context)).map(|()| true)
            }
            None => Ok(false),
        }
    })
}

/// Appends the marker that precedes a nullable struct.
pub fn encode_presence(writer: &mut Writer, context: Context, is_present: bool) {
    // Kafka encodes the marker as an int8 in a plain field and as a varint in a tagged one.
    let absent: i8 = if context.tagged { 0 } else { -1 };
    (if is_present { 1 } else { absent }).encode(writer, context);
}

/// Reads a struct that may be null.
///
/// # Errors
/// Fails if the bytes are neither null nor a valid struct in this version.
pub fn decode_nullable_struct<T: Wire>(
    reader: &mut Reader,
    context: Context,
) -> Result<Option<T>, DecodeError> {
    let marker = i8::decode(reader, context)?;
    // Earlier versions of Milena wrote −1 in tagged fields too.
    if marker < 0 || (context.tagged && marker == 0) {
        return Ok(None);
    }
    T::decode(reader, context).map(Some)
}

/// Returns the smallest encoded size of a struct, counting only the fields that every version has.
/// `min_bytes` has the smallest size of each field.
pub const fn struct_min_bytes(fields: &[Field], min_bytes: &[usize]) -> usize {
    let mut index = 0;
    let mut total = 0;
    while index < fields.len() {
        let Field { versions, tag, .. } = fields[index];
        if tag.is_none() && versions.min == 0 && versions.max == i16::MAX {
            total += min_bytes[index];
        }
        index += 1;
    }
    total
}

fn field_context(field: &Field, context: Context) -> Context {
    Context {
        nullable: field.nullable.contains(context.version),
        tagged: field.tag.is_some(),
        field: field.name,
        ..context
    }
}
