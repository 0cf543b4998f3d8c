//! Finds schemas in the topic `_schemas`.

use std::collections::HashMap;
use std::future::Future;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::lookup::{FoundSchema, Lookup, SchemaQuery, cache_limit_bytes};
use crate::sources::SchemaSources;
use crate::stored::index::SchemaIndex;

pub const TOPIC: &str = "_schemas";

/// Records of `_schemas`, in order.
#[derive(Debug, Default)]
pub struct LogPart {
    /// Offset, key and value.
    pub records: Vec<(i64, Vec<u8>, Option<Vec<u8>>)>,
    /// The offset at which to continue reading.
    pub next_offset: i64,
}

/// A reader of the `_schemas` topic.
pub trait SchemaLog: Send {
    type Error: Send;

    /// Returns the log start offset and the high watermark.
    fn offsets(&mut self) -> impl Future<Output = Result<Range<i64>, Self::Error>> + Send;

    /// Reads records starting at an offset; with `is_single`, one is enough.
    fn read(
        &mut self,
        offset: i64,
        is_single: bool,
    ) -> impl Future<Output = Result<LogPart, Self::Error>> + Send;
}

/// Holds the registry of the current `_schemas` topic. A recreated topic reuses ids and offsets, so
/// it shares nothing with its predecessor.
#[derive(Debug, Default)]
pub struct CurrentTopic(Mutex<([u8; 16], Arc<TopicRegistry>)>);

impl CurrentTopic {
    /// Returns the registry of the topic with this id.
    pub fn registry(&self, topic_id: [u8; 16]) -> Arc<TopicRegistry> {
        let mut current = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if current.0 != topic_id {
            *current = (topic_id, Arc::default());
        }
        Arc::clone(&current.1)
    }

    /// Releases the index. The next reader builds it again.
    pub fn clear(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).1 = Arc::default();
    }
}

#[derive(Debug, Default)]
pub struct TopicRegistry(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    index: SchemaIndex,
    /// The parsed schemas, by the offsets of their records.
    parsed: HashMap<i64, Lookup>,
    parsed_bytes: usize,
}

impl State {
    fn forget_parsed(&mut self) {
        (self.parsed, self.parsed_bytes) = (HashMap::new(), 0);
    }
}

impl TopicRegistry {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Indexes the schemas that were written since the last call. A registry can assign a deleted
    /// id again, so this must precede lookups even of known ids. Progress survives cancellation.
    pub async fn catch_up<L: SchemaLog>(&self, log: &mut L) -> Result<(), L::Error> {
        let indexed = self.state().index.next_offset;
        let offsets = log.offsets().await?;
        if offsets.end < indexed {
            // The log was truncated.
            *self.state() = State::default();
        }
        self.state().index.log_start_offset = offsets.start;
        loop {
            let indexed = self.state().index.next_offset;
            let offset = indexed.max(offsets.start);
            if offset >= offsets.end {
                return Ok(());
            }
            let part = log.read(offset, false).await?;
            if part.next_offset <= offset {
                return Ok(());
            }
            let mut state = self.state();
            // Unless another reader has moved the index meanwhile.
            if state.index.next_offset == indexed {
                for (offset, key, value) in part.records {
                    state.index.add(offset, &key, value.as_deref());
                }
                state.index.next_offset = part.next_offset;
                // Any version may be a reference of a parsed schema.
                state.forget_parsed();
            }
        }
    }

    /// Looks up a schema, as of the last [`Self::catch_up`].
    pub async fn find<L: SchemaLog>(
        &self,
        query: &SchemaQuery,
        log: &mut L,
    ) -> Result<Lookup, L::Error> {
        let (root, indexed) = {
            let state = self.state();
            let root = match state.index.find(query.id, &query.subject(), &query.contexts) {
                Ok(root) => root,
                Err(reason) => return Ok(Lookup::Unavailable(reason)),
            };
            if let Some(lookup) = state.parsed.get(&root.offset) {
                return Ok(lookup.clone());
            }
            (root.clone(), state.index.next_offset)
        };
        let mut sources = SchemaSources::of(&root.subject, root.version);
        let mut collected = Ok(());
        while let Some((subject, version)) = sources.missing().filter(|_| collected.is_ok()) {
            let value = self.read_version(&subject, version, log).await?;
            let why = if value.is_none() { self.state().index.incompleteness() } else { None };
            collected = match why {
                Some(why) => {
                    Err(format!("version {version} of {subject:?} is missing, and {why}").into())
                }
                None => sources.add(value.as_deref()),
            };
        }
        let found = FoundSchema::parse((root.subject, root.version), &sources, collected);
        let lookup = Lookup::Found(found);
        let mut state = self.state();
        if state.index.next_offset == indexed {
            if state.parsed_bytes > cache_limit_bytes() {
                state.forget_parsed();
            }
            state.parsed_bytes += lookup.bytes();
            state.parsed.insert(root.offset, lookup.clone());
        }
        Ok(lookup)
    }

    async fn read_version<L: SchemaLog>(
        &self,
        subject: &str,
        version: i32,
        log: &mut L,
    ) -> Result<Option<Vec<u8>>, L::Error> {
        let offset = self.state().index.offset_of(subject, version);
        let Some(offset) = offset else { return Ok(None) };
        // Compaction may have removed the record since it was indexed.
        let mut records = log.read(offset, true).await?.records.into_iter();
        Ok(records.find(|record| record.0 == offset).and_then(|(.., value)| value))
    }
}
