//! The records of the topic `_schemas`, in Confluent's format.
//!
//! ```text
//! {"keytype":"SCHEMA","subject":"orders-value","version":1,"magic":1}
//!     {"subject":"orders-value","version":1,"id":7,"schemaType":"PROTOBUF","schema":"…",
//!      "references":[{"name":"a.proto","subject":"a","version":2}],"deleted":false}
//! {"keytype":"DELETE_SUBJECT","subject":"orders-value","magic":0}
//!     {"subject":"orders-value","version":3}        versions up to 3 are deleted
//! {"keytype":"CONFIG","subject":"orders-value","magic":0}     the global one has the subject null
//!     {"compatibilityLevel":"FULL"}
//! {"keytype":"MODE","subject":"orders-value","magic":0}
//!     {"mode":"READONLY"}
//! ```

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::{Deserialize, Serialize};

use super::document::Document;
use super::guid;
use crate::sources::SchemaReference;

pub const SCHEMA: &str = "SCHEMA";
pub const DELETE_SUBJECT: &str = "DELETE_SUBJECT";
pub const CLEAR_SUBJECT: &str = "CLEAR_SUBJECT";
pub const CONFIG: &str = "CONFIG";
pub const MODE: &str = "MODE";
pub const NOOP: &str = "NOOP";

#[derive(Deserialize)]
pub struct RecordKey<'a> {
    #[serde(borrow)]
    pub keytype: Cow<'a, str>,
    pub subject: Option<String>,
    pub version: Option<i32>,
    /// The offset that Redpanda expected the record to get.
    pub seq: Option<i64>,
}

#[derive(Serialize)]
struct WrittenKey<'a> {
    keytype: &'a str,
    subject: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    magic: u8,
}

/// Returns a key in the form that current registries write. An empty subject is the global scope.
pub fn key_bytes(keytype: &str, subject: &str, version: Option<i32>) -> Vec<u8> {
    let subject = Some(subject).filter(|subject| !subject.is_empty());
    json_bytes(&WrittenKey { keytype, subject, version, magic: u8::from(version.is_some()) })
}

/// Serializes a type whose maps have text keys, which cannot fail.
pub fn json_bytes(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).unwrap_or_default()
}

/// The value of a version. Readers take the subject and the version from the key.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct SchemaRecord {
    #[serde(skip_deserializing)]
    pub subject: String,
    #[serde(skip_deserializing)]
    pub version: i32,
    pub id: u32,
    /// The GUID in base64, if the registry has stored it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub md5: Option<String>,
    #[serde(rename = "schemaType", skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub references: Option<Vec<SchemaReference>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Document>,
    #[serde(rename = "ruleSet", skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<Document>,
    pub schema: String,
    #[serde(default)]
    pub deleted: bool,
}

impl SchemaRecord {
    pub fn guid(&self) -> u128 {
        let stored = self.md5.as_ref().and_then(|md5| BASE64.decode(md5).ok());
        if let Some(stored) = stored.and_then(|md5| md5.try_into().ok()) {
            return u128::from_be_bytes(stored);
        }
        let references = self.references.as_deref().unwrap_or_default();
        guid::compute(&self.schema, references, self.metadata.as_ref(), self.rule_set.as_ref())
    }
}

/// The value of a record that deletes the versions of a subject up to this one.
#[derive(Serialize, Deserialize)]
pub struct SubjectDeletion {
    #[serde(skip_deserializing)]
    pub subject: String,
    /// Redpanda omits it.
    #[serde(default = "all_versions")]
    pub version: i32,
}

fn all_versions() -> i32 {
    i32::MAX
}
