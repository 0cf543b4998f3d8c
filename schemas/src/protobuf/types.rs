//! The messages and enums of a Protobuf schema.

use std::collections::{HashMap, HashSet};

use super::source::{self, EnumType, SourceFile, SourceMessage};
use super::well_known;
use crate::decode_failure::DecodeFailure;

/// A schema, with the messages of the schemas that it imports.
#[derive(Debug)]
pub struct ProtobufSchema {
    pub(super) messages: Vec<MessageType>,
    pub(super) enums: Vec<EnumType>,
    /// The top-level messages of the schema itself.
    top: Vec<Option<usize>>,
}

#[derive(Debug, Default)]
pub struct MessageType {
    /// The full name.
    pub name: String,
    /// The fields, in schema order.
    pub fields: Vec<Field>,
    /// The index of each field, by field number.
    pub places: HashMap<u32, u32>,
    /// The indexes of the fields that are written even when they are missing.
    pub defaults: Vec<u32>,
    /// The nested messages, in order. Each map also occupies an index.
    pub nested: Vec<Option<usize>>,
}

/// A field of a message.
#[derive(Debug)]
pub struct Field {
    pub name: Box<str>,
    pub kind: Kind,
    pub is_repeated: bool,
}

/// The type of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    Scalar(Scalar),
    Message(usize),
    Enum(usize),
    /// A map, with its key and value types.
    Map(Scalar, Box<Kind>),
}

/// A Protobuf scalar type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scalar {
    Double,
    Float,
    Int32,
    Int64,
    Uint32,
    Uint64,
    Sint,
    Fixed32,
    Fixed64,
    Sfixed32,
    Sfixed64,
    Bool,
    String,
    Bytes,
}

impl Scalar {
    fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "double" => Self::Double,
            "float" => Self::Float,
            "int32" => Self::Int32,
            "int64" => Self::Int64,
            "uint32" => Self::Uint32,
            "uint64" => Self::Uint64,
            "sint32" | "sint64" => Self::Sint,
            "fixed32" => Self::Fixed32,
            "fixed64" => Self::Fixed64,
            "sfixed32" => Self::Sfixed32,
            "sfixed64" => Self::Sfixed64,
            "bool" => Self::Bool,
            "string" => Self::String,
            "bytes" => Self::Bytes,
            _ => return None,
        })
    }
}

/// A named type.
#[derive(Clone, Copy, Debug)]
enum Named {
    Message(usize),
    Enum(usize),
}

impl ProtobufSchema {
    /// Parses a schema and the schemas that it imports, each given with its import path.
    ///
    /// # Errors
    /// If a text is not a schema, or a field has a type that none of them defines.
    pub fn parse(imported: &[(&str, &str)], text: &str) -> Result<Self, DecodeFailure> {
        let files: Result<Vec<_>, _> =
            imported.iter().map(|(_, text)| source::parse(text)).collect();
        let (mut files, main) = (files?, source::parse(text)?);
        let mut seen: HashSet<&str> = imported.iter().map(|(path, _)| *path).collect();
        let mut paths: Vec<&str> =
            files.iter().chain([&main]).flat_map(|file| file.imports.iter().copied()).collect();
        while let Some(path) = paths.pop() {
            if seen.insert(path)
                && let Some(text) = well_known::source(path)
            {
                let file = source::parse(text)?;
                paths.extend(&file.imports);
                files.push(file);
            }
        }
        files.push(main);
        Self::link(files)
    }

    /// Resolves the type of each field.
    fn link(files: Vec<SourceFile<'_>>) -> Result<Self, DecodeFailure> {
        let mut schema = Self { messages: Vec::new(), enums: Vec::new(), top: Vec::new() };
        let mut names = HashMap::new();
        let mut fields = Vec::new();
        for file in files {
            let before = schema.messages.len();
            let moved = |places: Vec<Option<usize>>| {
                places.into_iter().map(|place| Some(before + place?)).collect()
            };
            schema.top = moved(file.top);
            for SourceMessage { name, nested, fields: declared } in file.messages {
                names.insert(name.clone(), Named::Message(schema.messages.len()));
                let nested = moved(nested);
                schema.messages.push(MessageType { name, nested, ..Default::default() });
                fields.push(declared);
            }
            for (name, values) in file.enums {
                names.insert(name, Named::Enum(schema.enums.len()));
                schema.enums.push(values);
            }
        }
        for (message, fields) in schema.messages.iter_mut().zip(fields) {
            for field in fields {
                let value = kind(field.kind, &message.name, &names)?;
                let kind = match field.key {
                    None => value,
                    Some(key) => {
                        let key = Scalar::from_name(key);
                        Kind::Map(key.ok_or("the key of a map is not a scalar")?, Box::new(value))
                    }
                };
                let place = u32::try_from(message.fields.len()).unwrap_or(u32::MAX);
                let is_message = matches!(kind, Kind::Message(_));
                if field.is_repeated || !field.has_presence && !is_message {
                    message.defaults.push(place);
                }
                message.places.insert(field.number, place);
                let (name, is_repeated) = (field.name.into(), field.is_repeated);
                message.fields.push(Field { name, kind, is_repeated });
            }
        }
        schema.find_maps();
        Ok(schema)
    }

    /// Detects maps that are declared in their wire form, as a list of messages with a key and a
    /// value, as Karapace does. No other message may have the name of such an entry.
    fn find_maps(&mut self) {
        let entry = |message: &MessageType| match message.fields.as_slice() {
            [key, value] if *key.name == *"key" && *value.name == *"value" => match key.kind {
                Kind::Scalar(scalar) => Some(Kind::Map(scalar, Box::new(value.kind.clone()))),
                _ => None,
            },
            _ => None,
        };
        let maps: Vec<Option<Kind>> = self.messages.iter().map(entry).collect();
        let names: Vec<String> = self.messages.iter().map(|one| one.name.clone()).collect();
        for message in &mut self.messages {
            for field in message.fields.iter_mut().filter(|field| field.is_repeated) {
                if let Kind::Message(index) = field.kind
                    && let Some(Some(map)) = maps.get(index)
                    && names.get(index) == Some(&entry_name(&message.name, &field.name))
                {
                    field.kind = map.clone();
                }
            }
        }
    }

    /// Resolves a path of indexes: the first among the top-level messages, each further one among
    /// the nested messages of the previous. An empty path means the first message.
    pub(super) fn at(&self, path: &[i64]) -> Option<usize> {
        let mut level = &self.top;
        let mut found = None;
        for place in if path.is_empty() { &[0] } else { path } {
            let place = usize::try_from(*place).ok()?;
            // The Java client does not count maps, but others do.
            let index = level.iter().flatten().nth(place).or(level.get(place)?.as_ref());
            level = &self.messages.get(*index?)?.nested;
            found = index.copied();
        }
        found
    }
}

/// Resolves the type that a field names, searching the message first and then its enclosing scopes.
fn kind(name: &str, message: &str, names: &HashMap<String, Named>) -> Result<Kind, DecodeFailure> {
    if let Some(scalar) = Scalar::from_name(name) {
        return Ok(Kind::Scalar(scalar));
    }
    let full = name.strip_prefix('.');
    let mut scope = if full.is_some() { "" } else { message };
    let name = full.unwrap_or(name);
    loop {
        let found = match scope {
            "" => names.get(name),
            scope => names.get(&format!("{scope}.{name}")),
        };
        match found {
            Some(Named::Message(index)) => return Ok(Kind::Message(*index)),
            Some(Named::Enum(index)) => return Ok(Kind::Enum(*index)),
            None if scope.is_empty() => {
                return Err(format!("the schema has no type {name:?}").into());
            }
            None => scope = scope.rsplit_once('.').map_or("", |(around, _)| around),
        }
    }
}

/// Returns the name of a map's entry message.
fn entry_name(message: &str, field: &str) -> String {
    let words = field.split('_').map(|word| {
        let (first, rest) = word.split_at(word.len().min(1));
        first.to_uppercase() + rest
    });
    format!("{message}.{}Entry", words.collect::<String>())
}
