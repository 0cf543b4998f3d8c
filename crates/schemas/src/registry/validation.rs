//! What a broker needs of the registry to validate records.

use std::sync::Arc;

use serde::Deserialize;

use super::state::Registry;
use super::version::Version;
use crate::codec::RecordCodec;
use crate::definition::Definition;
use crate::payload::SchemaId;
use crate::schema::SchemaType;

/// A version's schema, parsed for the validation of records.
#[derive(Debug)]
pub struct PreparedSchema {
    /// Or why the schema cannot be used, as a clause.
    pub codec: Result<RecordCodec, String>,
    /// The names from which a serializer with a record name strategy derives a subject: the full
    /// name of an Avro type or of any Protobuf message, or the title of a JSON Schema.
    pub record_names: Vec<String>,
}

#[derive(Deserialize)]
struct AvroName {
    name: String,
    namespace: Option<String>,
}

#[derive(Deserialize)]
struct JsonTitle {
    title: String,
}

impl PreparedSchema {
    /// Returns the approximate memory use, in bytes.
    pub fn memory_bytes(&self) -> usize {
        let names = self.record_names.iter().map(|name| size_of_val(name) + name.len());
        let codec = self.codec.as_ref().map_or_else(String::len, RecordCodec::memory_bytes);
        size_of::<Self>() + codec + names.sum::<usize>()
    }
}

impl Registry {
    /// Returns the version, live or soft-deleted, that an id means in a subject or in its alias.
    pub fn find_for_topic(&self, id: SchemaId, subject: &str) -> Option<&Arc<Version>> {
        self.find_in_subject(id, subject)
            .or_else(|| self.find_in_subject(id, &self.resolve_subject(subject)))
    }

    /// Returns the [`Definition::warnings`] of a valid version. It is parsed, which may take long.
    pub fn warnings(&self, version: &Version) -> Vec<String> {
        let parsed = self
            .sources(version)
            .and_then(|it| Definition::parse(version.schema.kind, &it.sources));
        parsed.iter().flat_map(Definition::warnings).map(|it| it.to_string()).collect()
    }

    /// Parses a version with its references, which may take long.
    pub fn prepare(&self, version: &Version) -> PreparedSchema {
        let (kind, text) = (version.schema.kind, &*version.schema.text);
        let sources = self.sources(version).map_err(|error| error.0);
        let codec = sources
            .and_then(|it| RecordCodec::new(kind, &it.sources).map_err(|error| error.to_string()));
        let record_names = match (kind, &codec) {
            (SchemaType::Avro, _) => avro_name(text).into_iter().collect(),
            (SchemaType::Json, _) => json_title(text).into_iter().collect(),
            (_, Ok(codec)) => codec.message_names().into_iter().map(str::to_owned).collect(),
            (_, Err(_)) => Vec::new(),
        };
        PreparedSchema { codec, record_names }
    }
}

fn avro_name(text: &str) -> Option<String> {
    let AvroName { name, namespace } = serde_json::from_str(text).ok()?;
    Some(match namespace {
        Some(space) if !space.is_empty() && !name.contains('.') => format!("{space}.{name}"),
        _ => name,
    })
}

fn json_title(text: &str) -> Option<String> {
    serde_json::from_str(text).ok().map(|JsonTitle { title }| title)
}
