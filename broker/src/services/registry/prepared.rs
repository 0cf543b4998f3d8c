//! Caches the parsed schemas with which records are validated.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_runtime::limits::memory_plan::MemoryPart;
use milena_runtime::system::blocking::run_blocking_in_place;
use milena_schemas::registry::{PreparedSchema, Registry, Version};
use parking_lot::Mutex;

#[derive(Default)]
pub(super) struct PreparedSchemas {
    cache: Mutex<Cache>,
    /// Held while a schema is parsed, so that concurrent producers do not all parse it.
    turn: Mutex<()>,
}

#[derive(Default)]
struct Cache {
    /// By the address of the version. Its id may mean another schema after an import.
    entries: BTreeMap<usize, Entry>,
    bytes: usize,
}

struct Entry {
    /// Keeps the address from being reused.
    _version: Arc<Version>,
    schema: Arc<PreparedSchema>,
    /// The revision of the snapshot in which it was parsed.
    revision: u64,
}

impl PreparedSchemas {
    /// Returns a version of the snapshot with this revision, and parses it if necessary.
    pub fn prepare(
        &self,
        registry: &Registry,
        revision: u64,
        version: &Arc<Version>,
    ) -> Arc<PreparedSchema> {
        let address = Arc::as_ptr(version).addr();
        let cached = || {
            let cache = self.cache.lock();
            let entry = cache.entries.get(&address)?;
            // A missing reference may have arrived since.
            (entry.schema.codec.is_ok() || entry.revision >= revision).then(|| entry.schema.clone())
        };
        let parse = || {
            log_warnings(&version.subject, version.number, &registry.warnings(version));
            let schema = Arc::new(registry.prepare(version));
            let bytes = size_of::<Entry>() + version.schema.text.len() + schema.memory_bytes();
            let entry = Entry { _version: version.clone(), schema: schema.clone(), revision };
            let mut cache = self.cache.lock();
            let is_full = cache.bytes + bytes > MemoryPart::SchemaCache.bytes();
            let evicted = is_full.then(|| std::mem::take(&mut *cache));
            cache.bytes += bytes;
            cache.entries.insert(address, entry);
            drop(cache);
            drop(evicted);
            schema
        };
        cached().unwrap_or_else(|| {
            run_blocking_in_place(|| {
                let _turn = self.turn.lock();
                cached().unwrap_or_else(parse)
            })
        })
    }
}

/// Logs the rules of a version that have no effect, because serializers display no warnings.
pub(super) fn log_warnings(subject: &str, version: i32, warnings: &[String]) {
    if !warnings.is_empty() {
        warn!(?subject, version, ?warnings, "some rules of a schema have no effect");
    }
}
