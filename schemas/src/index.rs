//! An index of the `_schemas` topic: which schemas exist, and at which offsets their texts are
//! stored. The texts stay in the topic, because those of a large registry would not fit in memory.
//!
//! ```text
//! {"keytype":"SCHEMA","subject":"orders-value","version":1,"magic":1}
//!     {"subject":"orders-value","version":1,"id":7,"schemaType":"PROTOBUF","schema":"…",
//!      "references":[{"name":"a.proto","subject":"a","version":2}],"deleted":false}
//! {"keytype":"DELETE_SUBJECT","subject":"orders-value","magic":0}
//!     {"subject":"orders-value","version":3}        versions up to 3 are deleted
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::Deserialize;

use crate::payload::SchemaId;
use crate::schema::SchemaType;

/// The maximum memory use of the index, in bytes: enough for a hundred thousand versions.
const MAX_BYTES: usize = 32 << 20;
/// The approximate memory use of a version, without its subject name.
const VERSION_BYTES: usize = 250;
/// The maximum length of a subject name, in bytes.
const MAX_SUBJECT_BYTES: usize = 1_000;

/// A version of a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaVersion {
    /// The subject, usually the topic name followed by `-key` or `-value`.
    pub subject: Arc<str>,
    /// The version number, starting at 1.
    pub version: i32,
    /// The schema id, which several subjects may share.
    pub id: u32,
    /// The language of its schema.
    pub kind: SchemaType,
    /// Whether the version is soft-deleted. Records may still need it.
    pub is_deleted: bool,
    /// The offset of the `_schemas` record that holds its text.
    pub(crate) offset: i64,
    guid: u128,
}

/// A key of the index: subject and version.
type Place = (Arc<str>, i32);

/// The value of a record that deletes the versions of a subject up to this one.
#[derive(Deserialize)]
struct SubjectDeletion {
    version: i32,
}

/// An index of all schema versions.
#[derive(Debug, Default)]
pub struct SchemaIndex {
    versions: BTreeMap<Place, SchemaVersion>,
    ids: BTreeSet<(u32, Place)>,
    guids: BTreeSet<(u128, Place)>,
    bytes: usize,
    /// The offset after the last record that was added.
    pub(crate) next_offset: i64,
}

#[derive(Deserialize)]
struct RecordKey {
    keytype: String,
    #[serde(default)]
    subject: String,
    #[serde(default)]
    version: i32,
}

/// The value of a record with a schema.
#[derive(Debug, Deserialize)]
pub(crate) struct SchemaRecord {
    id: u32,
    /// A hash, in base64, if the registry has stored it.
    md5: Option<String>,
    #[serde(rename = "schemaType")]
    kind: Option<String>,
    pub references: Option<Vec<SchemaReference>>,
    metadata: Option<guid::Metadata>,
    #[serde(rename = "ruleSet")]
    rules: Option<guid::RuleSet>,
    pub schema: String,
    #[serde(default)]
    deleted: bool,
}

/// A reference from one schema to another.
#[derive(Debug, Deserialize)]
pub(crate) struct SchemaReference {
    /// The type or file name that the referring schema uses.
    #[serde(default)]
    pub name: String,
    #[serde(default)]
    pub subject: String,
    #[serde(default)]
    pub version: i32,
}

impl SchemaRecord {
    pub fn kind(&self) -> SchemaType {
        self.kind.as_deref().map_or(SchemaType::Avro, SchemaType::from_name)
    }
}

impl SchemaIndex {
    /// Applies a record of `_schemas`. Records that do not concern a schema are ignored.
    pub(crate) fn add(&mut self, offset: i64, key: &[u8], value: Option<&[u8]>) {
        if offset < self.next_offset {
            return;
        }
        self.next_offset = offset + 1;
        let Ok(key) = serde_json::from_slice::<RecordKey>(key) else { return };
        match key.keytype.as_str() {
            "SCHEMA" => {
                let place = (Arc::from(key.subject), key.version);
                self.remove(&place);
                let value = value.and_then(|value| serde_json::from_slice(value).ok());
                if let Some(value) = value {
                    self.insert(place, offset, &value);
                }
            }
            "DELETE_SUBJECT" => {
                let last = value.and_then(|value| {
                    serde_json::from_slice::<SubjectDeletion>(value).ok().map(|it| it.version)
                });
                let subject: Arc<str> = key.subject.into();
                let Some(last) = last.filter(|last| *last >= 0) else { return };
                let deleted = (subject.clone(), 0)..=(subject, last);
                for (_, version) in self.versions.range_mut(deleted) {
                    version.is_deleted = true;
                }
            }
            _ => {}
        }
    }

    fn remove(&mut self, place: &Place) {
        if let Some(old) = self.versions.remove(place) {
            self.ids.remove(&(old.id, place.clone()));
            self.guids.remove(&(old.guid, place.clone()));
            self.bytes -= VERSION_BYTES + place.0.len();
        }
    }

    fn insert(&mut self, place: Place, offset: i64, record: &SchemaRecord) {
        let bytes = VERSION_BYTES + place.0.len();
        if place.0.len() > MAX_SUBJECT_BYTES || self.bytes + bytes > MAX_BYTES {
            return;
        }
        let version = SchemaVersion {
            subject: place.0.clone(),
            version: place.1,
            id: record.id,
            kind: record.kind(),
            is_deleted: record.deleted,
            offset,
            guid: record.guid(),
        };
        self.bytes += bytes;
        self.ids.insert((version.id, place.clone()));
        self.guids.insert((version.guid, place.clone()));
        self.versions.insert(place, version);
    }

    /// Looks up a version of a subject.
    pub(crate) fn version(&self, subject: &str, version: i32) -> Option<&SchemaVersion> {
        self.versions.get(&(subject.into(), version))
    }

    /// Finds the version that an id refers to in a record of `topic`. Several subjects can have the
    /// same schema, and each context of a registry numbers its ids independently.
    pub(crate) fn find(&self, id: SchemaId, topic: &str, is_key: bool) -> Option<&SchemaVersion> {
        let least = || (Arc::from(""), i32::MIN);
        let found: Vec<&Place> = match id {
            SchemaId::Number(id) => {
                let found = self.ids.range((id, least())..).take_while(|one| one.0 == id);
                found.map(|(_, place)| place).collect()
            }
            SchemaId::Guid(id) => {
                let found = self.guids.range((id, least())..).take_while(|one| one.0 == id);
                found.map(|(_, place)| place).collect()
            }
        };
        let own = format!("{topic}-{}", if is_key { "key" } else { "value" });
        let found = found.into_iter().filter_map(|place| self.versions.get(place));
        found.max_by_key(|one| {
            let is_in_context = one.subject.starts_with(':');
            (*one.subject == *own, !is_in_context, !one.is_deleted, one.version)
        })
    }
}

/// The GUID of a schema: the MD5 of its text and associated data, as Confluent's registry computes
/// it.
mod guid {
    use std::collections::{BTreeMap, BTreeSet};

    use base64::Engine;
    use base64::engine::general_purpose::STANDARD as BASE64;
    use md5::Context;
    use serde::Deserialize;

    use super::SchemaRecord;

    #[derive(Debug, Deserialize)]
    #[serde(default)]
    #[derive(Default)]
    pub struct Metadata {
        tags: BTreeMap<String, BTreeSet<String>>,
        properties: BTreeMap<String, String>,
        sensitive: BTreeSet<String>,
    }

    #[derive(Debug, Default, Deserialize)]
    #[serde(default, rename_all = "camelCase")]
    pub struct RuleSet {
        migration_rules: Vec<Rule>,
        domain_rules: Vec<Rule>,
        encoding_rules: Vec<Rule>,
        enable_at: Option<String>,
    }

    #[derive(Debug, Default, Deserialize)]
    #[serde(default, rename_all = "camelCase")]
    struct Rule {
        name: Option<String>,
        doc: Option<String>,
        kind: Option<String>,
        mode: Option<String>,
        #[serde(rename = "type")]
        rule_type: Option<String>,
        tags: BTreeSet<String>,
        params: BTreeMap<String, String>,
        expr: Option<String>,
        on_success: Option<String>,
        on_failure: Option<String>,
        disabled: bool,
    }

    impl SchemaRecord {
        pub fn guid(&self) -> u128 {
            let stored = self.md5.as_ref().and_then(|md5| BASE64.decode(md5).ok());
            if let Some(stored) = stored.and_then(|md5| md5.try_into().ok()) {
                return u128::from_be_bytes(stored);
            }
            let mut hash = Context::new();
            hash.consume(&self.schema);
            for reference in self.references.iter().flatten() {
                hash.consume(&reference.name);
                hash.consume(&reference.subject);
                hash.consume(reference.version.to_be_bytes());
            }
            if let Some(Metadata { tags, properties, sensitive }) = &self.metadata {
                hash.consume([1]);
                for (name, values) in tags {
                    hash.consume(name);
                    values.iter().for_each(|value| hash.consume(value));
                }
                for (name, value) in properties {
                    hash.consume(name);
                    hash.consume(value);
                }
                sensitive.iter().for_each(|name| hash.consume(name));
            }
            if let Some(rules) = &self.rules {
                hash.consume([1]);
                let all = [&rules.migration_rules, &rules.domain_rules, &rules.encoding_rules];
                all.into_iter().flatten().for_each(|rule| rule.consume(&mut hash));
                rules.enable_at.iter().for_each(|time| hash.consume(time));
            }
            u128::from_be_bytes(hash.finalize().0)
        }
    }

    impl Rule {
        fn consume(&self, hash: &mut Context) {
            let Self { name, doc, kind, mode, rule_type, .. } = self;
            [name, doc, kind, mode, rule_type].into_iter().flatten().for_each(|text| {
                hash.consume(text);
            });
            self.tags.iter().for_each(|tag| hash.consume(tag));
            for (name, value) in &self.params {
                hash.consume(name);
                hash.consume(value);
            }
            let Self { expr, on_success, on_failure, .. } = self;
            [expr, on_success, on_failure].into_iter().flatten().for_each(|text| {
                hash.consume(text);
            });
            if self.disabled {
                hash.consume([1]);
            }
        }
    }
}
