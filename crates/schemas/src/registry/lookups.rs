//! Finds the schemas with which records are decoded and encoded.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use super::access::Access;
use super::state::Registry;
use super::version::Version;
use crate::lookup::{FoundSchema, Lookup, SchemaQuery, cache_limit_bytes};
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
        let root = choose_version(query, &self.with_schema_id(query.id));
        root.map_or_else(Lookup::Unavailable, |root| self.parse_cached(root, cache))
    }

    /// As [`Self::find_for_record`], but `None` unless the caller may read a version that has the
    /// schema. Permissions never change which schema an id means.
    pub fn find_readable(
        &self,
        query: &SchemaQuery,
        cache: &LookupCache,
        access: Access<'_>,
    ) -> Option<Lookup> {
        let mut found = self.with_schema_id(query.id);
        let root = match choose_version(query, &found) {
            Ok(root) if self.may_read(access, root) => root,
            Ok(hidden) => {
                found.retain(|it| it.context() == hidden.context() && it.id == hidden.id);
                found.into_iter().find(|it| self.may_read(access, it))?
            }
            // The reason names subjects.
            Err(reason) => {
                let is_readable = found.iter().all(|it| self.may_read(access, it));
                return is_readable.then_some(Lookup::Unavailable(reason));
            }
        };
        Some(self.parse_cached(root, cache))
    }

    fn with_schema_id(&self, id: SchemaId) -> Vec<&Arc<Version>> {
        match id {
            SchemaId::Number(id) => self.by_id.range(&|it| it.id.cmp(&id)).collect(),
            SchemaId::Guid(guid) => self.all_with_guid(guid).collect(),
        }
    }

    fn parse_cached(&self, root: &Version, cache: &LookupCache) -> Lookup {
        let key = (root.subject.clone(), root.number);
        let lock = || cache.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(lookup) = lock().by_version.get(&key) {
            return lookup.clone();
        }
        let mut sources = SchemaSources::of(&root.subject, root.number);
        let collected = self.add_sources(root.text(), &mut sources);
        let lookup = Lookup::Found(FoundSchema::parse(key.clone(), &sources, collected));
        let mut parsed = lock();
        if parsed.bytes > cache_limit_bytes() {
            *parsed = Parsed::default();
        }
        parsed.bytes += lookup.bytes();
        parsed.by_version.insert(key, lookup.clone());
        lookup
    }
}

fn choose_version<'a>(
    query: &SchemaQuery,
    found: &[&'a Arc<Version>],
) -> Result<&'a Arc<Version>, String> {
    let candidates = found.iter().map(|it| Candidate {
        subject: &it.subject,
        version: it.number,
        is_deleted: it.is_deleted,
        guid: it.schema.guid,
    });
    choose(query.id, &query.subject(), &query.contexts, &candidates.collect::<Vec<_>>())
        .map(|index| found[index])
}
