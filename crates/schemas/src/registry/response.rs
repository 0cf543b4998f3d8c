//! The responses of the API.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::config::{Config, Mode, ModeValue};
use super::version::{StoredSchema, Version};
use crate::payload::format_uuid;
use crate::sources::SchemaReference;
use crate::stored::document::Document;
use crate::stored::record::json_bytes;

/// A successful response. Clients get [`Self::body`]; its own JSON is for other nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Response {
    /// Subjects or contexts.
    Names(Vec<String>),
    /// Versions or ids.
    Numbers(Vec<i32>),
    Number(i32),
    Schema(Box<SchemaView>),
    Schemas(Vec<SchemaView>),
    /// A schema's text alone.
    Text(String),
    Usages(Vec<SubjectVersion>),
    /// Why a schema is not compatible; empty if it is.
    Compatibility {
        messages: Vec<String>,
        is_verbose: bool,
    },
    Config(Box<Config>),
    /// The settings that a request has changed.
    ConfigChange(Box<Config>),
    Mode(Mode),
    Json(Value),
}

/// A version or a schema, with the parts that a request returns.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SchemaView {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guid: Option<String>,
    /// `None` for Avro.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_type: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<SchemaReference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Document>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<Document>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub deleted: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_id: Option<u32>,
    /// The rules that have no effect, in the response that registers a new version.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubjectVersion {
    pub subject: String,
    pub version: i32,
}

impl SchemaView {
    pub(super) fn of_schema(schema: &StoredSchema) -> Self {
        Self {
            schema_type: schema.written_kind().map(str::to_owned),
            references: schema.references().to_vec(),
            metadata: schema.metadata().cloned(),
            rule_set: schema.rule_set().cloned(),
            schema: Some(schema.text.to_string()),
            ..Self::default()
        }
    }

    pub(super) fn of_version(version: &Version) -> Self {
        let Self { version: number, id, guid, .. } = Self::of_ids(version);
        let (subject, deleted) = (Some(version.subject.to_string()), version.is_deleted);
        Self { subject, version: number, id, guid, deleted, ..Self::of_schema(&version.schema) }
    }

    pub(super) fn of_ids(version: &Version) -> Self {
        let guid = Some(format_uuid(version.schema.guid));
        Self { version: Some(version.number), id: Some(version.id), guid, ..Self::default() }
    }
}

impl Response {
    /// Returns whether [`Self::body`] takes too long for a thread that serves connections.
    pub fn is_large(&self) -> bool {
        match self {
            Self::Schemas(schemas) => schemas.len() > 10,
            Self::Names(names) => names.len() > 1_000,
            _ => false,
        }
    }

    /// Returns the body of the HTTP response.
    pub fn body(self) -> Vec<u8> {
        match self {
            Self::Names(names) => json_bytes(&names),
            Self::Numbers(numbers) => json_bytes(&numbers),
            Self::Number(number) => json_bytes(&number),
            Self::Schema(schema) => json_bytes(&schema),
            Self::Schemas(schemas) => json_bytes(&schemas),
            Self::Text(text) => text.into_bytes(),
            Self::Usages(usages) => json_bytes(&usages),
            Self::Compatibility { messages, is_verbose: true } => {
                json_bytes(&json!({"is_compatible": messages.is_empty(), "messages": messages}))
            }
            Self::Compatibility { messages, .. } => {
                json_bytes(&json!({"is_compatible": messages.is_empty()}))
            }
            Self::Config(config) => json_bytes(&config),
            Self::ConfigChange(config) => {
                let mut value = serde_json::to_value(config).unwrap_or_default();
                if let Some(members) = value.as_object_mut()
                    && let Some(level) = members.remove("compatibilityLevel")
                {
                    members.insert("compatibility".to_owned(), level);
                }
                json_bytes(&value)
            }
            Self::Mode(mode) => json_bytes(&ModeValue { mode }),
            Self::Json(value) => json_bytes(&value),
        }
    }
}
