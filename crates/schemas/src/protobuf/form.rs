//! Lists the messages of a schema, describes their fields, and makes up examples.

use std::collections::HashSet;

use super::scalar::Scalar;
use super::types::{Field, Kind, MessageType, ProtobufSchema};
use super::well_known::{Shape, TextShape};
use crate::decode_failure::DecodeFailure;
use crate::form::{self, FieldKind, FormField, RecordForm};
use crate::json::JsonWriter;

/// A message that a record can have as its type.
#[derive(Debug)]
pub struct RecordMessage {
    pub full_name: String,
    /// The message indexes, as Java's serializer writes them.
    pub path: Vec<i64>,
    pub index: usize,
}

impl ProtobufSchema {
    /// Returns the messages of the schema itself, each before its nested ones.
    pub fn record_messages(&self) -> Vec<RecordMessage> {
        let mut names = vec![""; self.messages.len()];
        for (name, index) in &self.names {
            names[*index] = name;
        }
        let mut found = Vec::new();
        self.collect_messages(&self.top, &[], &names, &mut found);
        found
    }

    fn collect_messages(
        &self,
        level: &[usize],
        parent: &[i64],
        names: &[&str],
        found: &mut Vec<RecordMessage>,
    ) {
        let written = level.iter().copied().filter(|index| !self.messages[*index].is_generated);
        for (position, index) in (0..).zip(written) {
            let path = [parent, &[position]].concat();
            let full_name = names[index].to_owned();
            found.push(RecordMessage { full_name, path: path.clone(), index });
            self.collect_messages(&self.messages[index].nested, &path, names, found);
        }
    }

    /// A field has no documentation, because a registry stores no comments.
    pub fn form(&self, index: usize) -> RecordForm {
        let message = &self.messages[index];
        let fields = if message.shape == Shape::Object { message.fields.as_slice() } else { &[] };
        let fields = fields.iter().zip(0..).map(|(field, position)| {
            let example = |out: &mut JsonWriter, levels| self.write_example(field, out, levels);
            let mut zero = JsonWriter::new(form::MAX_PART_BYTES);
            let has_default =
                message.defaults.binary_search(&position).is_ok() && example(&mut zero, 0).is_ok();
            FormField {
                name: field.name.to_string(),
                kind: self.field_kind(field),
                is_required: field.is_required,
                is_nullable: false,
                default: has_default.then(|| zero.finish()),
                doc: None,
                example: form::field_example(&example),
            }
        });
        RecordForm::new(fields, &|out, levels| {
            self.value_example(Kind::Message(index), out, levels)
        })
    }

    fn field_kind(&self, field: &Field) -> FieldKind {
        let field = match field.kind {
            Kind::Message(index) if !field.is_repeated => match self.messages[index].shape {
                Shape::Text(_) => return FieldKind::Text,
                Shape::Wrapper => self.messages[index].field(1).unwrap_or(field),
                _ => field,
            },
            _ => field,
        };
        match field.kind {
            _ if field.is_repeated => FieldKind::Json,
            Kind::Scalar(Scalar::Bool) => FieldKind::Boolean,
            Kind::Scalar(Scalar::Float | Scalar::Double) => FieldKind::Number,
            Kind::Scalar(Scalar::String | Scalar::Bytes) => FieldKind::Text,
            Kind::Scalar(_) => FieldKind::Integer,
            Kind::Enum(index) => {
                FieldKind::from_symbols(self.enums[index].values().map(|it| &**it))
            }
            Kind::Message(_) | Kind::Map(..) | Kind::Null => FieldKind::Json,
        }
    }

    fn write_example(
        &self,
        field: &Field,
        out: &mut JsonWriter,
        levels: usize,
    ) -> Result<(), DecodeFailure> {
        match field.kind {
            Kind::Map(..) if levels == 0 => out.raw("{}"),
            Kind::Map(key, entry) => out.nested(["{", "}"], |out| {
                out.name(match key {
                    Scalar::String => "key",
                    Scalar::Bool => "false",
                    _ => "0",
                })?;
                let value = self.messages[entry].field(2).ok_or("a map has no values")?;
                self.value_example(value.kind, out, levels - 1)
            }),
            _ if field.is_repeated && levels == 0 => out.raw("[]"),
            kind if field.is_repeated => {
                out.nested(["[", "]"], |out| self.value_example(kind, out, levels - 1))
            }
            kind => self.value_example(kind, out, levels),
        }
    }

    fn value_example(
        &self,
        kind: Kind,
        out: &mut JsonWriter,
        levels: usize,
    ) -> Result<(), DecodeFailure> {
        let message = match kind {
            Kind::Scalar(scalar) => return scalar.write(scalar.zero(), out),
            Kind::Enum(index) => {
                let names = &self.enums[index];
                let name = names.get(&0).or_else(|| names.values().next());
                return out.string(name.ok_or("an enum has no values")?);
            }
            Kind::Null | Kind::Map(..) => return out.raw("null"),
            Kind::Message(index) => &self.messages[index],
        };
        match message.shape {
            Shape::Object => {
                out.nested(["{", "}"], |out| self.fields_example(message, out, levels))
            }
            Shape::Wrapper => {
                let field = message.field(1).ok_or("a well-known type lacks a field")?;
                out.nested(["", ""], |out| self.write_example(field, out, 0))
            }
            Shape::Value => out.raw("null"),
            Shape::Any => out.raw("{}"),
            Shape::Text(TextShape::Timestamp) => out.string("1970-01-01T00:00:00Z"),
            Shape::Text(TextShape::Duration) => out.string("0s"),
            Shape::Text(TextShape::FieldMask) => out.string(""),
            Shape::Text(TextShape::Decimal) => out.string("0"),
        }
    }

    fn fields_example(
        &self,
        message: &MessageType,
        out: &mut JsonWriter,
        levels: usize,
    ) -> Result<(), DecodeFailure> {
        out.spend(message.fields.len())?;
        let mut oneofs = HashSet::new();
        for field in &message.fields {
            if field.is_required || levels > 0 && field.oneof.is_none_or(|it| oneofs.insert(it)) {
                out.name(&field.name)?;
                self.write_example(field, out, levels.saturating_sub(1))?;
            }
        }
        Ok(())
    }
}
