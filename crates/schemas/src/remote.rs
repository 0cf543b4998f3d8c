//! Finds schemas in a registry with Confluent's REST API.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::context::{self, Contexts};
use crate::lookup::{FoundSchema, Lookup, SchemaQuery, cache_limit_bytes};
use crate::payload::{SchemaId, format_uuid};
use crate::sources::{MAX_SUBJECT_BYTES, SchemaSources};
use crate::stored::choice::{self, Candidate};

/// How long responses are reused. Nothing reveals that a registry was rebuilt with other ids.
const CACHE_LIFETIME: Duration = Duration::from_secs(5);
/// How many lookups for one topic may fail within that time. Binary data of another format can seem
/// to have a new id in every record.
const MAX_MISSES: usize = 50;
/// The maximum number of other contexts that are searched for the same id.
const MAX_CONTEXTS: usize = 100;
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
    lookups: BTreeMap<SchemaQuery, Result<Lookup, String>>,
    /// The number of failed lookups, by topic.
    misses: BTreeMap<String, usize>,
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

/// The response for an id, and the version that determines its context.
type Root = (Vec<u8>, SubjectVersion);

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
            if !is_fresh || cache.bytes > cache_limit_bytes() {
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
    let SchemaQuery { id, contexts, .. } = query;
    let Some(first) = fetch_root(query, api).await? else {
        return Ok(Lookup::Unavailable(choice::absence(*id, contexts, "schema registry")));
    };
    let others = rival_contexts(query, &first.1.subject, api).await;
    let mut roots = vec![first];
    for context in others {
        roots.extend(fetch_root(&query.within(Contexts::Only(context)), api).await?);
    }
    let candidates: Vec<_> = roots.iter().map(candidate).collect();
    let (root, SubjectVersion { subject, version }) =
        match choice::choose(*id, &query.subject(), contexts, &candidates) {
            Ok(index) => roots.swap_remove(index),
            Err(reason) => return Ok(Lookup::Unavailable(reason)),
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

/// Returns the other contexts that may have an equal claim to an id. A registry returns only the
/// first schema that it finds, which has the subject `found`.
async fn rival_contexts(query: &SchemaQuery, found: &str, api: &impl RegistryApi) -> Vec<String> {
    let (own, (first, name)) = (query.subject(), context::split(found));
    // Not every registry has contexts, or lets every reader list them.
    let list = |body: Result<_, String>| body.and_then(parse_list::<String>).unwrap_or_default();
    let mut names = match (query.id, &query.contexts) {
        (SchemaId::Guid(_), _) | (_, Contexts::Only(_)) => Vec::new(),
        _ if name == own => {
            let prefix = encode_subject(&format!(":*:{own}"));
            let path = format!("subjects?subjectPrefix={prefix}&deleted=true");
            let subjects = list(api.get(&path).await);
            let namesakes = subjects.iter().map(|it| context::split(it)).filter(|it| it.1 == own);
            namesakes.map(|(context, _)| context.to_owned()).collect()
        }
        (_, Contexts::DefaultFirst) if first == context::DEFAULT => Vec::new(),
        _ => list(api.get("contexts").await),
    };
    names.retain(|name| name != first);
    names.truncate(MAX_CONTEXTS);
    names
}

fn candidate((body, SubjectVersion { subject, version }): &Root) -> Candidate<'_> {
    // Not every registry reports a GUID.
    let fields: BTreeMap<String, Box<RawValue>> = serde_json::from_slice(body).unwrap_or_default();
    let parts = ["schema", "references"].map(|name| fields.get(name).map_or("", |it| it.get()));
    let guid = u128::from_be_bytes(md5::compute(parts.concat()).0);
    Candidate { subject, version: *version, is_deleted: false, guid }
}

async fn fetch_root(query: &SchemaQuery, api: &impl RegistryApi) -> Result<Option<Root>, String> {
    let own = query.subject();
    // A subject lets the registry search its contexts. Without one, it uses the default context.
    let hint_for = |name: &str| (name != context::DEFAULT).then(|| format!(":{name}:"));
    let only = if let Contexts::Only(name) = &query.contexts { Some(name.as_str()) } else { None };
    let (id, hints) = match query.id {
        SchemaId::Number(id) if only.is_some() => (id, vec![only.and_then(hint_for)]),
        SchemaId::Number(id) => (id, vec![Some(own.clone()), None]),
        SchemaId::Guid(guid) => {
            let path = format!("schemas/guids/{}/ids", format_uuid(guid));
            let ids: Vec<ContextId> = parse_list(api.get(&path).await?)?;
            let found =
                ids.into_iter().min_by_key(|it| it.context != only.unwrap_or(context::DEFAULT));
            let Some(ContextId { context, id }) = found else { return Ok(None) };
            (id, vec![hint_for(&context)])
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
