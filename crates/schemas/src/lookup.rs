//! The request for a schema and its result, which are the same for every kind of registry.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::context::{self, Contexts};
use crate::decode_failure::DecodeFailure;
use crate::payload::SchemaId;
use crate::schema::{Schema, SchemaType};
use crate::sources::SchemaSources;

/// The maximum memory use of one cache of schemas, in bytes. Beyond it the cache is cleared.
pub(crate) const MAX_CACHE_BYTES: usize = 32 << 20;
/// The approximate memory use of a cache entry without its schema, in bytes.
const ENTRY_BYTES: usize = 2_000;

/// Like the memory, this belongs to the process.
static CACHE_LIMIT_BYTES: AtomicUsize = AtomicUsize::new(MAX_CACHE_BYTES);

/// Lowers the limit of each cache that outlasts a request.
pub fn limit_caches(bytes: usize) {
    CACHE_LIMIT_BYTES.fetch_min(bytes, Ordering::Relaxed);
}

pub(crate) fn cache_limit_bytes() -> usize {
    CACHE_LIMIT_BYTES.load(Ordering::Relaxed)
}

/// A schema that a key or a value references.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SchemaQuery {
    pub(crate) id: SchemaId,
    pub(crate) topic: String,
    pub(crate) is_key: bool,
    pub(crate) contexts: Contexts,
}

impl SchemaQuery {
    /// Returns the same query for other contexts.
    #[must_use]
    pub fn within(&self, contexts: Contexts) -> Self {
        Self { contexts, ..self.clone() }
    }

    /// Returns whether a result may have been chosen only for being in the default context.
    pub fn relies_on_default_context(&self, lookup: &Lookup) -> bool {
        let Lookup::Found(found) = lookup else { return false };
        let (context, name) = context::split(&found.version.subject);
        self.contexts == Contexts::DefaultFirst
            && context == context::DEFAULT
            && name != self.subject()
    }

    /// Returns the subject that serializers use by default.
    pub(crate) fn subject(&self) -> String {
        format!("{}-{}", self.topic, if self.is_key { "key" } else { "value" })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaVersion {
    /// The subject, usually the topic name followed by `-key` or `-value`.
    pub subject: Arc<str>,
    /// The version number, starting at 1.
    pub version: i32,
    pub kind: SchemaType,
}

#[derive(Clone, Debug)]
pub enum Lookup {
    Found(FoundSchema),
    /// There is no usable schema. The reason is a full sentence.
    Unavailable(String),
}

/// A version that exists, whether or not its schema can be parsed.
#[derive(Clone, Debug)]
pub struct FoundSchema {
    pub(crate) version: SchemaVersion,
    pub(crate) schema: Arc<Result<Schema, DecodeFailure>>,
}

impl FoundSchema {
    /// Parses the sources of a version, unless collecting them failed.
    pub(crate) fn parse(
        (subject, version): (Arc<str>, i32),
        sources: &SchemaSources,
        collected: Result<(), DecodeFailure>,
    ) -> Self {
        let kind = sources.kind.as_deref().map_or(SchemaType::Avro, SchemaType::from_name);
        let schema = Arc::new(collected.and_then(|()| Schema::parse(kind, sources)));
        Self { version: SchemaVersion { subject, version, kind }, schema }
    }
}

impl Lookup {
    /// Returns the reason, if there is no schema because contexts disagree about the id.
    pub fn ambiguity(&self) -> Option<&str> {
        let Self::Unavailable(reason) = self else { return None };
        reason.ends_with(context::DISAGREEMENT).then_some(reason)
    }

    /// Returns the approximate memory use in a cache, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        let Self::Found(found) = self else { return ENTRY_BYTES };
        ENTRY_BYTES + found.schema.as_ref().as_ref().map_or(0, Schema::bytes)
    }
}
