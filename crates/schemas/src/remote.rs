//! Finds schemas in a registry with Confluent's REST API.

use std::future::Future;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use milena_base::collections::OrdMap;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

use crate::context;
use crate::lookup::{FoundSchema, Lookup, MAX_CACHE_BYTES, SchemaQuery};
use crate::payload::{SchemaId, format_uuid};
use crate::sources::{MAX_SUBJECT_BYTES, SchemaSources};

/// How long responses are reused. Nothing reveals that a registry was rebuilt with other ids.
const CACHE_LIFETIME: Duration = Duration::from_secs(5);
/// How many lookups for one topic may fail within that time. Binary data of another format can seem
/// to have a new id in every record.
const MAX_MISSES: usize = 50;
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// Sends GET requests to a registry.
pub trait RegistryApi: Sync {
    /// Requests a relative, percent-encoded path with its query. Returns the body, `None` for
    /// status 404, or a clause that describes the failure.
    fn get(&self, path: &str) -> impl Future<Output = Result<Option<Vec<u8>>, String>> + Send;
}

/// The recent lookups in a registry.
#[derive(Debug, Default)]
pub struct RemoteRegistry(Mutex<Cache>);

#[derive(Debug, Default)]
struct Cache {
    created_at: Option<Instant>,
    lookups: OrdMap<SchemaQuery, Result<Lookup, String>>,
    /// The number of failed lookups, by topic.
    misses: OrdMap<String, usize>,
    bytes: usize,
}

#[derive(Deserialize)]
struct ContextId {
    context: String,
    id: u32,
}

#[derive(Deserialize)]
struct SubjectVersion {
    subject: String,
    version: i32,
}

impl RemoteRegistry {
    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Looks up a schema.
    ///
    /// # Errors
    /// A clause that says why the registry cannot be read.
    pub async fn find(
        &self,
        query: &SchemaQuery,
        api: &impl RegistryApi,
        now: Instant,
    ) -> Result<Lookup, String> {
        {
            let mut cache = self.cache();
            let is_fresh = cache.created_at.is_some_and(|at| now < at + CACHE_LIFETIME);
            if !is_fresh || cache.bytes > MAX_CACHE_BYTES {
                *cache = Cache { created_at: Some(now), ..Cache::default() };
            }
            if let Some(known) = cache.lookups.get(query) {
                return known.clone();
            }
            if cache.misses.get(&query.topic).is_some_and(|misses| *misses >= MAX_MISSES) {
                return Ok(Lookup::Unavailable(format!(
                    "Its schema {} was not looked up, because too many lookups have failed.",
                    query.id
                )));
            }
        }
        let result = fetch(query, api).await;
        let mut cache = self.cache();
        if !matches!(result, Ok(Lookup::Found(_))) {
            *cache.misses.entry(query.topic.clone()).or_default() += 1;
        }
        cache.bytes += result.as_ref().map_or(0, Lookup::bytes);
        cache.lookups.insert(query.clone(), result.clone());
        result
    }
}

async fn fetch(query: &SchemaQuery, api: &impl RegistryApi) -> Result<Lookup, String> {
    let Some((root, SubjectVersion { subject, version })) = fetch_root(query, api).await? else {
        let id = query.id;
        return Ok(Lookup::Unavailable(format!("Its schema {id} is not in the schema registry.")));
    };
    let mut sources = SchemaSources::of(&subject, version);
    let mut collected = sources.add(Some(&root));
    while let Some((subject, version)) = sources.missing().filter(|_| collected.is_ok()) {
        let path = format!("subjects/{}/versions/{version}?deleted=true", encode_subject(&subject));
        let body = api.get(&path).await?;
        collected = sources.add(body.as_deref());
    }
    Ok(Lookup::Found(FoundSchema::parse((subject.into(), version), &sources, collected)))
}

/// Returns the schema with an id, and the version that determines its context.
async fn fetch_root(
    query: &SchemaQuery,
    api: &impl RegistryApi,
) -> Result<Option<(Vec<u8>, SubjectVersion)>, String> {
    let own = query.subject();
    // A subject lets the registry search its contexts. Without one, it uses the default context.
    let (id, hints) = match query.id {
        SchemaId::Number(id) => (id, vec![Some(own.clone()), None]),
        SchemaId::Guid(guid) => {
            let path = format!("schemas/guids/{}/ids", format_uuid(guid));
            let ids: Vec<ContextId> = parse_list(api.get(&path).await?)?;
            let found = ids.into_iter().min_by_key(|it| it.context != context::DEFAULT);
            let Some(ContextId { context, id }) = found else { return Ok(None) };
            (id, vec![(context != context::DEFAULT).then(|| format!(":{context}:"))])
        }
    };
    for hint in hints {
        let hint = hint
            .map(|subject| format!("subject={}&", encode_subject(&subject)))
            .unwrap_or_default();
        let path = |suffix: &str| format!("schemas/ids/{id}{suffix}?{hint}deleted=true");
        let Some(schema) = api.get(&path("")).await? else { continue };
        let versions: Vec<SubjectVersion> = parse_list(api.get(&path("/versions")).await?)?;
        let versions = versions.into_iter().filter(|it| it.subject.len() <= MAX_SUBJECT_BYTES);
        let version = versions.max_by_key(|it| (context::split(&it.subject).1 == own, it.version));
        if let Some(version) = version {
            return Ok(Some((schema, version)));
        }
    }
    Ok(None)
}

fn parse_list<T: for<'a> Deserialize<'a>>(body: Option<Vec<u8>>) -> Result<Vec<T>, String> {
    let Some(body) = body else { return Ok(Vec::new()) };
    serde_json::from_slice(&body).map_err(|_| "its response is malformed".to_owned())
}

/// Encodes a subject as one segment of a path, or as the value of a parameter.
pub fn encode_subject(subject: &str) -> String {
    // No encoding keeps these from being read as a path, so they get the default context's name.
    let context = if matches!(subject, "" | "." | "..") { "%3A.%3A" } else { "" };
    format!("{context}{}", utf8_percent_encode(subject, RESERVED))
}
