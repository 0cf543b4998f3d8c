//! A cache of the schemas that a cluster's records need.

use std::collections::HashMap;
use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::decode_failure::DecodeFailure;
use crate::index::{SchemaIndex, SchemaVersion};
use crate::loading::SchemaParts;
use crate::payload::{Payload, SchemaId};
use crate::schema::Schema;

/// The topic in which registries store their schemas.
pub const TOPIC: &str = "_schemas";
/// The maximum total text size of the cached schemas, in bytes. Beyond it the cache is cleared, and
/// schemas are reloaded on demand.
const MAX_READY_BYTES: usize = 8 << 20;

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
    /// The error of a failed read.
    type Error: Send;

    /// Reads records starting at an offset; at most one with `is_single`. Returns `None` at the end
    /// of the log or when time has run out.
    fn read(
        &mut self,
        offset: i64,
        is_single: bool,
    ) -> impl Future<Output = Result<Option<LogPart>, Self::Error>> + Send;
}

/// A key or a value, and where it comes from.
#[derive(Clone, Copy, Debug)]
pub struct Encoded<'a> {
    pub topic: &'a str,
    /// Whether it is a key.
    pub is_key: bool,
    /// The header that identifies its schema, if there is one.
    pub header: Option<&'a [u8]>,
    /// The key or the value.
    pub bytes: &'a [u8],
}

/// The result of decoding a key or a value.
#[derive(Debug)]
pub enum Decoded {
    /// It references no schema.
    Plain,
    /// The schema that it references must first be loaded with [`SchemaRegistry::load`], or does
    /// not exist.
    Unready {
        schema: SchemaId,
        /// Whether it certainly references a schema. Other formats also start with a zero byte.
        is_certain: bool,
    },
    /// It was decoded with this schema version.
    Json(SchemaVersion, String),
    /// It does not match the schema that it references. The reason is a full sentence.
    DecodeFailure(String),
}

/// The schemas of a cluster.
#[derive(Debug, Default)]
pub struct SchemaRegistry(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    index: SchemaIndex,
    /// The loaded schemas, by the offsets of their records.
    ready: HashMap<i64, Arc<Result<Schema, DecodeFailure>>>,
    /// The size of their texts.
    ready_bytes: usize,
}

impl SchemaRegistry {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Converts a key or a value to JSON of at most `limit` bytes, if its schema is loaded.
    #[must_use]
    pub fn decode(&self, encoded: Encoded<'_>, limit: usize) -> Decoded {
        let Some(payload) = Payload::of(encoded.bytes, encoded.header) else {
            return Decoded::Plain;
        };
        let (version, schema) = {
            let state = self.state();
            let found = state.index.find(payload.schema, encoded.topic, encoded.is_key);
            let ready = found.and_then(|found| Some((found, state.ready.get(&found.offset)?)));
            match ready {
                Some((version, schema)) => (version.clone(), schema.clone()),
                None => {
                    let (schema, is_certain) = (payload.schema, payload.is_certain());
                    return Decoded::Unready { schema, is_certain };
                }
            }
        };
        let SchemaVersion { subject, version: number, .. } = &version;
        match schema.as_ref() {
            Err(error) => Decoded::DecodeFailure(format!(
                "Its schema, version {number} of {subject}, cannot be read: {error}."
            )),
            Ok(schema) => match schema.json(&payload, limit) {
                Ok(json) => Decoded::Json(version, json),
                Err(error) => Decoded::DecodeFailure(format!(
                    "It does not match version {number} of {subject}: {error}."
                )),
            },
        }
    }

    /// Indexes the schemas that were written since the last call.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub async fn catch_up<L: SchemaLog>(&self, log: &mut L) -> Result<(), L::Error> {
        loop {
            let offset = self.state().index.next_offset;
            let Some(part) = log.read(offset, false).await? else { return Ok(()) };
            let mut state = self.state();
            for (offset, key, value) in part.records {
                state.index.add(offset, &key, value.as_deref());
            }
            if part.next_offset <= offset {
                return Ok(());
            }
            state.index.next_offset = state.index.next_offset.max(part.next_offset);
        }
    }

    /// Loads the schema with an id for records of a topic. Does nothing if there is no such schema.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub async fn load<L: SchemaLog>(
        &self,
        id: SchemaId,
        (topic, is_key): (&str, bool),
        log: &mut L,
    ) -> Result<(), L::Error> {
        let found = self.state().index.find(id, topic, is_key).map(|found| found.offset);
        let Some(root) = found else { return Ok(()) };
        let mut parts = SchemaParts::of(root);
        let mut schema = None;
        while let Some(offset) = parts.next() {
            let part = log.read(offset, true).await?;
            let records = part.into_iter().flat_map(|part| part.records);
            // Compaction may have removed the record since it was indexed.
            let value = records.filter(|one| one.0 == offset).find_map(|(.., value)| value);
            let added = match value {
                Some(value) => parts.add(offset, &value, &self.state().index),
                None => Err("its record is no longer in _schemas".into()),
            };
            if let Err(error) = added {
                schema = Some(Err(error));
                break;
            }
        }
        let schema = schema.unwrap_or_else(|| parts.finish());
        let mut state = self.state();
        state.ready_bytes += parts.bytes();
        if state.ready_bytes > MAX_READY_BYTES {
            state.ready.clear();
            state.ready_bytes = parts.bytes();
        }
        state.ready.insert(root, Arc::new(schema));
        Ok(())
    }
}
