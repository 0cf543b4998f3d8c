//! The requests of the API.
//!
//! A *scope* is a subject, `:.name:` for a context, or empty for the global settings.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::config::{Config, Mode};
use crate::payload::SchemaId;
use crate::schema::SchemaType;
use crate::sources::SchemaReference;
use crate::stored::document::Document;

/// The maximum size of a schema with its references' names, metadata and rules, in bytes.
pub const MAX_SCHEMA_BYTES: usize = 1 << 20;
/// The maximum size of a request's body, in bytes. A schema grows when it is written as a JSON
/// string.
pub const MAX_BODY_BYTES: usize = 4 << 20;

#[derive(Clone, Debug)]
pub enum Request {
    Query(Query),
    Change(Change),
}

/// A request that changes nothing.
#[derive(Clone, Debug)]
pub enum Query {
    /// A request whose response does not depend on the state.
    Constant(Value),
    Contexts {
        page: Page,
    },
    /// A prefix names its context, or all of them with `:*:`.
    Subjects {
        prefix: String,
        deleted: Deleted,
        page: Page,
    },
    /// The versions of all subjects with a prefix.
    Schemas {
        prefix: String,
        deleted: Deleted,
        is_latest_only: bool,
        page: Page,
    },
    Versions {
        subject: String,
        deleted: Deleted,
        page: Page,
    },
    Version {
        subject: String,
        version: VersionId,
        deleted: Deleted,
        form: TextForm,
    },
    /// The latest version whose metadata has these properties.
    WithMetadata {
        subject: String,
        properties: Vec<(String, String)>,
        deleted: Deleted,
        form: TextForm,
    },
    /// The ids of the live versions that reference a version.
    ReferencedBy {
        subject: String,
        version: VersionId,
        page: Page,
    },
    /// `subject` selects the context, and may be empty.
    Schema {
        id: SchemaId,
        subject: String,
        form: TextForm,
        has_max_id: bool,
    },
    /// The versions that have an id, or only their subjects.
    Usages {
        id: u32,
        subject: String,
        deleted: Deleted,
        is_subjects_only: bool,
        page: Page,
    },
    /// The id of a GUID in each context.
    GuidIds {
        guid: u128,
        page: Page,
    },
    /// The version of a subject that has a schema.
    Lookup {
        subject: String,
        schema: SchemaBody,
        deleted: Deleted,
        form: TextForm,
    },
    /// Checks a schema against one version, or against those that the subject's level names.
    Compatibility {
        subject: String,
        version: Option<VersionId>,
        schema: SchemaBody,
        is_verbose: bool,
    },
    Config {
        scope: String,
        inherits: bool,
    },
    Mode {
        scope: String,
        inherits: bool,
    },
}

/// A request that may append records. Nodes send its JSON to the leader of `_schemas`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Change {
    Register {
        subject: String,
        schema: SchemaBody,
        normalizes: bool,
    },
    DeleteSubject {
        subject: String,
        is_permanent: bool,
    },
    DeleteVersion {
        subject: String,
        version: VersionId,
        is_permanent: bool,
    },
    /// Settings that are unset keep their values.
    SetConfig {
        scope: String,
        config: Box<Config>,
    },
    DeleteConfig {
        scope: String,
    },
    SetMode {
        scope: String,
        mode: Mode,
        is_forced: bool,
    },
    DeleteMode {
        scope: String,
    },
    /// Only records the ids that must not be used again.
    ReserveIds,
}

/// A schema that a client sends.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SchemaBody {
    pub kind: SchemaType,
    /// If it is empty, new metadata or rules apply to the latest version's schema.
    pub text: String,
    /// The version −1 is the latest.
    pub references: Vec<SchemaReference>,
    pub metadata: Option<Document>,
    pub rule_set: Option<Document>,
    /// For the mode IMPORT.
    pub id: Option<u32>,
    pub version: Option<i32>,
}

impl SchemaBody {
    /// Creates a schema without references, metadata and rules.
    pub fn new(kind: SchemaType, text: impl Into<String>) -> Self {
        let (text, references) = (text.into(), Vec::new());
        Self { kind, text, references, metadata: None, rule_set: None, id: None, version: None }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VersionId {
    Latest,
    Number(i32),
}

/// Whether a response has what is soft-deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Deleted {
    #[default]
    Excluded,
    Included,
    Only,
}

impl Deleted {
    pub(super) fn admits(self, is_deleted: bool) -> bool {
        self == Self::Included || (self == Self::Only) == is_deleted
    }
}

/// How a schema's text is returned.
#[derive(Clone, Debug, Default)]
pub struct TextForm {
    /// `resolved` or `serialized`. One that the schema's language lacks is ignored.
    pub format: Option<String>,
    /// Whether the response is the text alone.
    pub is_bare: bool,
}

/// A part of a list. The default is all of it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Page {
    pub offset: usize,
    pub limit: Option<usize>,
}

impl Page {
    pub(super) fn of<T>(self, items: impl Iterator<Item = T>) -> Vec<T> {
        items.skip(self.offset).take(self.limit.unwrap_or(usize::MAX)).collect()
    }
}
