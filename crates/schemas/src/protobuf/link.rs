//! Builds the types for decoding from the declarations of a schema. A fault in a message affects
//! only the records that contain it.

use std::collections::{BTreeMap, HashMap};

use super::features::{Features, Presence};
use super::files;
use super::pool::{Origin, Pool, PooledEnum, PooledMessage, Type};
use super::syntax::tree::{self, Label, MessageForm, entry_name};
use super::syntax::{Fault, is_descriptor};
use super::types::{Field, Kind, MessageType, ProtobufSchema};
use super::well_known::Shape;
use crate::decode_failure::DecodeFailure;
use crate::sources::Source;

impl ProtobufSchema {
    /// Parses a schema, which is the first source, and the schemas that it imports.
    pub fn parse(sources: &[Source]) -> Result<Self, DecodeFailure> {
        let explain = |fault: Fault| match sources.get(fault.file) {
            Some(source) if !is_descriptor(&source.text) => {
                let (line, _) = fault.line_and_column(&source.text);
                format!("line {line} of the schema is not valid Protobuf: {}", fault.reason)
            }
            _ => fault.reason,
        };
        let text = sources.first().map_or("", |source| &source.text);
        let files = files::parse(text, sources, &[]).map_err(explain)?;
        let pool = Pool::new(&files).map_err(explain)?;
        let mut schema = Self {
            enums: pool.enums.iter().map(value_names).collect(),
            enum_numbers: pool.enums.iter().map(value_numbers).collect(),
            ..Self::default()
        };
        for (index, message) in pool.messages.iter().enumerate() {
            schema.names.entry(pool.full_name(message.origin).to_owned()).or_insert(index);
            schema.messages.push(message_type(&pool, index));
            match message.parent {
                Some(parent) => schema.messages[parent].nested.push(index),
                None if message.origin.file == 0 => schema.top.push(index),
                None => {}
            }
        }
        schema.add_extensions(&pool);
        Ok(schema)
    }

    /// Adds extensions to the messages that they extend. One that cannot be resolved remains an
    /// unknown field.
    fn add_extensions(&mut self, pool: &Pool<'_>) {
        for extension in &pool.extensions {
            let (field, origin) = (extension.field, extension.origin);
            let extended = pool.find_message(&extension.extendee.text, origin);
            if let (Some(index), Ok(kind)) = (extended, kind(pool, field, origin)) {
                let name = format!("[{}]", pool.scopes.full_name(extension.scope));
                let linked = link_field(field, kind, pool.field_features(field, origin));
                let linked = Field { name: name.into(), json_name: None, ..linked };
                add_field(&mut self.messages[index], linked, false);
            }
        }
    }
}

fn value_names(declared: &PooledEnum<'_>) -> BTreeMap<i32, Box<str>> {
    let mut names = BTreeMap::new();
    for value in &declared.tree.values {
        // Of several aliases, the first wins.
        names.entry(value.number).or_insert_with(|| value.name.text.as_str().into());
    }
    names
}

fn value_numbers(declared: &PooledEnum<'_>) -> HashMap<String, i32> {
    declared.tree.values.iter().map(|value| (value.name.text.clone(), value.number)).collect()
}

fn message_type(pool: &Pool<'_>, index: usize) -> MessageType {
    let PooledMessage { tree, origin, is_map_entry, .. } = pool.messages[index];
    let mut message = MessageType {
        shape: Shape::of(pool.full_name(origin)),
        is_map_entry,
        is_generated: tree.form == MessageForm::MapEntry,
        ..MessageType::default()
    };
    for field in &tree.fields {
        match kind(pool, field, origin) {
            Ok(kind) => {
                let features = pool.field_features(field, origin);
                let is_implicit = features.presence == Presence::Implicit;
                let has_default = is_implicit && !matches!(kind, Kind::Message(_))
                    || field.label == Label::Repeated;
                let kind = map_kind(pool, index, field, kind).unwrap_or(kind);
                add_field(&mut message, link_field(field, kind, features), has_default);
            }
            Err(problem) => _ = message.problem.get_or_insert(problem),
        }
    }
    message
}

fn kind(pool: &Pool<'_>, field: &tree::Field, origin: Origin) -> Result<Kind, DecodeFailure> {
    let is_null = |origin| pool.full_name(origin) == "google.protobuf.NullValue";
    Ok(match pool.field_type(field, origin) {
        Some(Type::Scalar(scalar)) => Kind::Scalar(scalar),
        Some(Type::Message(index)) => Kind::Message(index),
        Some(Type::Enum(index)) if is_null(pool.enums[index].origin) => Kind::Null,
        Some(Type::Enum(index)) => Kind::Enum(index),
        None => return Err(format!("the schema has no type {:?}", field.type_name.text).into()),
    })
}

/// Returns the map that a list of entries stands for. Karapace drops the option that marks an
/// entry, which leaves only its name and its fields.
fn map_kind(pool: &Pool<'_>, owner: usize, field: &tree::Field, kind: Kind) -> Option<Kind> {
    let (Kind::Message(index), Label::Repeated) = (kind, field.label) else { return None };
    let entry = &pool.messages[index];
    let [key, _] = entry.tree.key_and_value()?;
    let is_named_so =
        || entry.parent == Some(owner) && entry.tree.name.text == entry_name(&field.name.text);
    (entry.is_map_entry || is_named_so()).then_some(Kind::Map(key.scalar()?, index))
}

fn link_field(field: &tree::Field, kind: Kind, features: Features) -> Field {
    let json_name = field.json_name.clone().unwrap_or_else(|| field.default_json_name());
    Field {
        name: field.name.text.as_str().into(),
        json_name: (json_name != field.name.text).then(|| json_name.into()),
        number: field.number.cast_unsigned(),
        kind,
        is_repeated: field.label == Label::Repeated,
        is_required: features.presence == Presence::Required,
        is_group: features.is_delimited && matches!(kind, Kind::Message(_)),
        oneof: field.oneof,
    }
}

fn add_field(message: &mut MessageType, field: Field, has_default: bool) {
    let index = u32::try_from(message.fields.len()).unwrap_or(u32::MAX);
    if message.indexes.insert(field.number, index).is_some() {
        let problem = format!("the schema has two fields with the number {}", field.number);
        message.problem.get_or_insert(problem.into());
        return;
    }
    if has_default {
        message.defaults.push(index);
    }
    if field.is_required {
        message.required.push(index);
    }
    message.fields.push(field);
}
