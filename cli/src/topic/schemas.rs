//! Decodes keys and values that reference a schema into JSON, for `milena topic consume --decode`.

use std::time::{Duration, Instant};

use milena_client::consumer::ConsumedRecord;
use milena_schemas::context::Contexts;
use milena_schemas::decoder::{Decoded, Decoder, Encoded};
use milena_schemas::lookup::{Lookup, SchemaQuery};
use milena_schemas::payload::{KEY_HEADER, VALUE_HEADER};

use super::schema_source::SchemaSource;
use crate::output::{CliError, CliResult, print_stderr};
use crate::table::printable;

/// The maximum size of the JSON for a key or value, in bytes.
const MAX_JSON_BYTES: usize = 16 << 20;
/// How long lookups are reused. A registry may change while the command runs.
const LOOKUP_LIFETIME: Duration = Duration::from_secs(1);
/// The maximum number of decode errors reported.
const NOTICES: u32 = 10;

/// The decoded parts of a record.
#[derive(Debug, Default)]
pub struct DecodedRecord {
    /// The key as JSON, if it has a schema.
    pub key: Option<String>,
    /// The value as JSON, if it has a schema.
    pub value: Option<String>,
}

/// Decodes records with the schemas of their registry.
pub struct RecordDecoder {
    source: SchemaSource,
    contexts: Contexts,
    has_reported_contexts: bool,
    decoder: Decoder,
    /// When the decoder's first lookup ended; `None` while it has none.
    filled_at: Option<Instant>,
    has_read_registry: bool,
    /// Why the last lookup failed, and until when further ones are not attempted.
    failure: Option<(String, Instant)>,
    has_warned: bool,
    notices: u32,
}

impl RecordDecoder {
    /// Creates a decoder. It reads no schemas until a record references one.
    pub fn new(source: SchemaSource) -> Self {
        Self {
            source,
            contexts: Contexts::default(),
            has_reported_contexts: false,
            decoder: Decoder::default(),
            filled_at: None,
            has_read_registry: false,
            failure: None,
            has_warned: false,
            notices: 0,
        }
    }

    /// Looks up ids only in this context, which may be written as `eu`, `.eu` or `:.eu:`.
    #[must_use]
    pub fn in_context(mut self, name: Option<&str>) -> Self {
        if let Some(name) = name.map(|name| name.trim_matches(':')) {
            self.contexts = Contexts::Only(format!(".{}", name.strip_prefix('.').unwrap_or(name)));
        }
        self
    }

    /// Decodes the key and the value. A part that references no schema or does not match its schema
    /// is omitted; a mismatch is reported on standard error.
    ///
    /// # Errors
    /// If the record certainly has a schema, and the registry has never been readable. Later
    /// failures are only reported.
    pub async fn decode(&mut self, record: &ConsumedRecord) -> CliResult<DecodedRecord> {
        if self.filled_at.take_if(|at| at.elapsed() > LOOKUP_LIFETIME).is_some() {
            self.decoder = Decoder::default();
            self.source.expire();
        }
        let key = self.decode_part(record, true).await?;
        let value = self.decode_part(record, false).await?;
        Ok(DecodedRecord { key, value })
    }

    async fn decode_part(
        &mut self,
        record: &ConsumedRecord,
        is_key: bool,
    ) -> CliResult<Option<String>> {
        let (name, part) = match is_key {
            true => (KEY_HEADER, &record.key),
            false => (VALUE_HEADER, &record.value),
        };
        let Some(bytes) = part else { return Ok(None) };
        let header = record.headers.iter().rev().find(|(header, _)| header == name);
        let header = header.and_then(|(_, value)| value.as_deref());
        let encoded = Encoded { topic: &record.topic, is_key, header, bytes };
        let mut failure = None;
        let reason = loop {
            match self.decoder.decode(encoded, MAX_JSON_BYTES) {
                Decoded::Plain => {
                    if let Some(why) = failure
                        && !std::mem::replace(&mut self.has_warned, true)
                    {
                        print_stderr(format_args!("warning: records are not decoded: {why}"));
                    }
                    return Ok(None);
                }
                Decoded::Json(_, json) => return Ok(Some(json)),
                Decoded::DecodeFailure(reason) => break reason,
                Decoded::Unready(query) => failure = self.look_up(query).await.err(),
            }
        };
        if let Some(why) = failure.filter(|_| !self.has_read_registry) {
            return Err(CliError::Cannot(why));
        }
        self.notices = self.notices.saturating_add(1);
        if self.notices <= NOTICES {
            let part = if is_key { "key" } else { "value" };
            let ConsumedRecord { topic, partition, offset, .. } = record;
            print_stderr(format_args!("{topic}-{partition} at offset {offset}, {part}: {reason}"));
        } else if self.notices == NOTICES + 1 {
            print_stderr("further records that cannot be decoded are printed without a notice");
        }
        Ok(None)
    }

    /// Passes the result of a lookup to the decoder, also if the registry cannot be read.
    async fn look_up(&mut self, query: SchemaQuery) -> Result<(), String> {
        let scoped = query.within(self.contexts.clone());
        let (lookup, result) = match self.find(&scoped).await {
            Ok(lookup) => (lookup, Ok(())),
            Err(why) => {
                (Lookup::Unavailable(format!("Its schema cannot be read: {why}.")), Err(why))
            }
        };
        if !self.has_reported_contexts {
            self.report_shared_id(&scoped, &lookup).await;
        }
        self.has_read_registry |= result.is_ok();
        self.filled_at.get_or_insert_with(Instant::now);
        self.decoder.insert(query, lookup);
        result
    }

    /// Warns if another context has a different schema with the same id.
    async fn report_shared_id(&mut self, query: &SchemaQuery, lookup: &Lookup) {
        let (among_all, outcome) = match query.relies_on_default_context(lookup) {
            true => (
                self.source.find(&query.within(Contexts::All)).await.ok(),
                "decoded in the default context",
            ),
            false => (None, "not decoded"),
        };
        if let Some(reason) = among_all.as_ref().unwrap_or(lookup).ambiguity() {
            self.has_reported_contexts = true;
            print_stderr(printable(format!(
                "warning: a record is {outcome}. {reason} Choose a context with --schema-context."
            )));
        }
    }

    /// A failure is reused for as long as it took, or each record could wait for a timeout.
    async fn find(&mut self, query: &SchemaQuery) -> Result<Lookup, String> {
        let started_at = Instant::now();
        if let Some((why, _)) = self.failure.as_ref().filter(|(_, until)| started_at < *until) {
            return Err(why.clone());
        }
        let found = self.source.find(query).await.map_err(|error| error.to_string());
        let until = Instant::now() + started_at.elapsed();
        self.failure = found.as_ref().err().map(|why| (why.clone(), until));
        found
    }
}
