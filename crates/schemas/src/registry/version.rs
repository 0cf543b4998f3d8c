//! A version of a subject, and the schema that versions share.

use std::sync::{Arc, OnceLock};

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

use crate::context;
use crate::schema::SchemaType;
use crate::sources::SchemaReference;
use crate::stored::document::Document;
use crate::stored::record::{SchemaRecord, json_bytes};

/// The approximate memory use of a version with its index entries, in bytes.
const VERSION_BYTES: usize = 170;
/// The same for a schema without its texts, and for each of its references.
const SCHEMA_BYTES: usize = 120;

#[derive(Clone, Debug)]
pub struct Version {
    /// With its context, unless that is the default one.
    pub subject: Arc<str>,
    /// From 1.
    pub number: i32,
    pub id: u32,
    /// Whether it is soft-deleted. Its id still resolves.
    pub is_deleted: bool,
    pub schema: Arc<StoredSchema>,
}

/// A schema as it was registered. It is parsed only when a request needs that.
#[derive(Debug)]
pub struct StoredSchema {
    pub guid: u128,
    pub kind: SchemaType,
    pub text: Box<str>,
    /// `None` if all are empty.
    details: Option<Box<Details>>,
    /// Set by the first comparison; `None` if the text is not valid.
    pub(super) digests: OnceLock<Option<Digests>>,
}

#[derive(Debug, Default, PartialEq)]
struct Details {
    /// The name of a type that only another registry knows.
    other_kind: Option<String>,
    md5: Option<String>,
    references: Vec<SchemaReference>,
    metadata: Option<Document>,
    rule_set: Option<Document>,
}

/// Hashes that compare parsed schemas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Digests {
    pub normalized: [u8; 16],
    /// Tells apart schemas with the same normalized text.
    pub printed: [u8; 4],
}

/// What the parser needs of a schema.
#[derive(Clone, Copy)]
pub(super) struct SchemaText<'a> {
    /// References are relative to its context.
    pub subject: &'a str,
    pub kind: SchemaType,
    pub text: &'a str,
    pub references: &'a [SchemaReference],
}

/// Hashes the words of a text in any order, so that most formattings of a schema get the same hash
/// without being parsed.
pub(super) fn word_hash(text: &str) -> u64 {
    let words = text.as_bytes().split(|byte| !byte.is_ascii_alphanumeric());
    // FNV-1a, whose upper half is folded in so that the sum keeps the words apart.
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    let hashes = words.filter(|word| !word.is_empty()).map(|word| {
        let hash = word.iter().fold(0xcbf2_9ce4_8422_2325, step);
        (hash ^ hash >> 32).wrapping_mul(hash | 1)
    });
    hashes.fold(0, u64::wrapping_add)
}

impl Version {
    /// Returns the name of its context, which is `.` for the default one.
    pub fn context(&self) -> &str {
        context::split(&self.subject).0
    }

    pub(super) fn key(&self) -> (&str, i32) {
        (&self.subject, self.number)
    }

    pub(super) fn text(&self) -> SchemaText<'_> {
        let StoredSchema { kind, text, .. } = &*self.schema;
        let references = self.schema.references();
        SchemaText { subject: &self.subject, kind: *kind, text, references }
    }

    pub(super) fn bytes(&self) -> usize {
        VERSION_BYTES + self.subject.len() + self.schema.references().len() * SCHEMA_BYTES
    }

    pub(super) fn record(&self) -> SchemaRecord {
        let schema = &self.schema;
        SchemaRecord {
            subject: self.subject.to_string(),
            version: self.number,
            id: self.id,
            md5: schema.details.as_ref().and_then(|details| details.md5.clone()),
            kind: schema.written_kind().map(str::to_owned),
            references: Some(schema.references().to_vec()).filter(|all| !all.is_empty()),
            metadata: schema.metadata().cloned(),
            rule_set: schema.rule_set().cloned(),
            schema: schema.text.to_string(),
            deleted: self.is_deleted,
        }
    }
}

impl StoredSchema {
    pub(super) const EMPTY_BYTES: usize = SCHEMA_BYTES;

    pub(super) fn new(record: SchemaRecord) -> Self {
        let guid = record.guid();
        let kind = record.kind.as_deref().map_or(SchemaType::Avro, SchemaType::from_name);
        let details = Details {
            other_kind: record.kind.filter(|_| kind == SchemaType::Other),
            md5: record.md5,
            references: record.references.unwrap_or_default(),
            metadata: record.metadata,
            rule_set: record.rule_set,
        };
        let details = (details != Details::default()).then(|| Box::new(details));
        Self { guid, kind, text: record.schema.into(), details, digests: OnceLock::new() }
    }

    pub fn references(&self) -> &[SchemaReference] {
        self.details.as_ref().map_or(&[], |details| &details.references)
    }

    pub fn metadata(&self) -> Option<&Document> {
        self.details.as_ref()?.metadata.as_ref()
    }

    pub fn rule_set(&self) -> Option<&Document> {
        self.details.as_ref()?.rule_set.as_ref()
    }

    /// Returns the type in records and responses, which omit Avro.
    pub(super) fn written_kind(&self) -> Option<&str> {
        match self.kind {
            SchemaType::Avro => None,
            SchemaType::Other => self.details.as_ref()?.other_kind.as_deref(),
            kind => Some(kind.api_name()),
        }
    }

    /// Returns the GUID for a schema whose usual one is taken. It covers all that tells schemas
    /// apart.
    pub(super) fn second_guid(&self) -> u128 {
        let documents = [self.metadata(), self.rule_set()].map(|it| it.map(Document::digest));
        let parts = (self.written_kind(), &self.text, self.references(), documents);
        u128::from_be_bytes(md5::compute(json_bytes(&parts).as_slice()).0)
    }

    /// Replaces the GUID, which its record then has to store.
    pub(super) fn set_guid(&mut self, guid: u128) {
        self.guid = guid;
        self.details.get_or_insert_default().md5 = Some(BASE64.encode(guid.to_be_bytes()));
    }

    /// Equal GUIDs do not prove this: they omit the type, and MD5 has collisions.
    pub(super) fn is_identical(&self, other: &Self) -> bool {
        self.text == other.text
            && self.written_kind() == other.written_kind()
            && self.references() == other.references()
            && self.metadata() == other.metadata()
            && self.rule_set() == other.rule_set()
    }

    pub(super) fn bytes(&self) -> usize {
        let documents = [self.metadata(), self.rule_set()].into_iter().flatten();
        let names = self.references().iter().map(|it| it.name.len() + it.subject.len());
        let details: usize = documents.map(|it| it.json().len()).chain(names).sum();
        SCHEMA_BYTES + self.text.len() + details
    }
}
