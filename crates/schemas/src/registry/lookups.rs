//! Finds the schemas with which records are decoded and encoded.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use super::state::Registry;
use crate::lookup::{FoundSchema, Lookup, MAX_CACHE_BYTES, SchemaQuery};
use crate::payload::SchemaId;
use crate::sources::SchemaSources;
use crate::stored::choice::{Candidate, choose};

/// The parsed schemas of one snapshot. It must not be used with another.
#[derive(Debug, Default)]
pub struct LookupCache(Mutex<Parsed>);

#[derive(Debug, Default)]
struct Parsed {
    by_version: HashMap<(Arc<str>, i32), Lookup>,
    bytes: usize,
}

impl Registry {
    /// Looks up a record's schema, live or soft-deleted. Damaged records are not considered.
    pub fn find_for_record(&self, query: &SchemaQuery, cache: &LookupCache) -> Lookup {
        let found: Vec<_> = match query.id {
            SchemaId::Number(id) => self.by_id.range(&|it| it.id.cmp(&id)).collect(),
            SchemaId::Guid(guid) => self.all_with_guid(guid).collect(),
        };
        let candidates = found.iter().map(|it| Candidate {
            subject: &it.subject,
            version: it.number,
            is_deleted: it.is_deleted,
            guid: it.schema.guid,
        });
        let root = match choose(
            query.id,
            &query.subject(),
            &query.contexts,
            &candidates.collect::<Vec<_>>(),
        ) {
            Ok(index) => found[index],
            Err(reason) => return Lookup::Unavailable(reason),
        };
        let key = (root.subject.clone(), root.number);
        let lock = || cache.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(lookup) = lock().by_version.get(&key) {
            return lookup.clone();
        }
        let mut sources = SchemaSources::of(&root.subject, root.number);
        let collected = self.add_sources(root.text(), &mut sources);
        let lookup = Lookup::Found(FoundSchema::parse(key.clone(), &sources, collected));
        let mut parsed = lock();
        if parsed.bytes > MAX_CACHE_BYTES {
            *parsed = Parsed::default();
        }
        parsed.bytes += lookup.bytes();
        parsed.by_version.insert(key, lookup.clone());
        lookup
    }
}
