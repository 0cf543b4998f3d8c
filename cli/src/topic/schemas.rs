//! Decodes keys and values that reference a schema into JSON, for `milena topic consume --decode`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use milena_client::client::Client;
use milena_client::consumer::ConsumedRecord;
use milena_schemas::decoder::{Decoded, Decoder, Encoded};
use milena_schemas::lookup::{Lookup, SchemaQuery};
use milena_schemas::payload::{KEY_HEADER, VALUE_HEADER};

use super::schema_source::SchemaSource;
use crate::output::{CliError, print_stderr};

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
    decoder: Decoder,
    /// When the decoder's first lookup ended; `None` while it has none.
    filled_at: Option<Instant>,
    has_read_registry: bool,
    notices: u32,
}

impl RecordDecoder {
    /// Creates a decoder. It reads no schemas until a record references one.
    ///
    /// # Errors
    /// If the client properties of a schema registry are invalid.
    pub fn new(client: &Client, properties: BTreeMap<String, String>) -> Result<Self, CliError> {
        Ok(Self {
            source: SchemaSource::new(client, properties)?,
            decoder: Decoder::default(),
            filled_at: None,
            has_read_registry: false,
            notices: 0,
        })
    }

    /// Decodes the key and the value. A part that references no schema or does not match its schema
    /// is omitted; a mismatch is reported on standard error.
    ///
    /// # Errors
    /// If the registry cannot be read the first time. Later failures are only reported.
    pub async fn decode(&mut self, record: &ConsumedRecord) -> Result<DecodedRecord, CliError> {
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
    ) -> Result<Option<String>, CliError> {
        let (name, part) = match is_key {
            true => (KEY_HEADER, &record.key),
            false => (VALUE_HEADER, &record.value),
        };
        let Some(bytes) = part else { return Ok(None) };
        let header = record.headers.iter().rev().find(|(header, _)| header == name);
        let header = header.and_then(|(_, value)| value.as_deref());
        let encoded = Encoded { topic: &record.topic, is_key, header, bytes };
        let reason = loop {
            match self.decoder.decode(encoded, MAX_JSON_BYTES) {
                Decoded::Plain => return Ok(None),
                Decoded::Json(_, json) => return Ok(Some(json)),
                Decoded::DecodeFailure(reason) => break reason,
                Decoded::Unready(query) => self.look_up(query).await?,
            }
        };
        self.notices = self.notices.saturating_add(1);
        if self.notices <= NOTICES {
            let part = if is_key { "key" } else { "value" };
            let ConsumedRecord { topic, partition, offset, .. } = record;
            print_stderr(format_args!("{topic}-{partition} at offset {offset}, {part}: {reason}"));
        }
        Ok(None)
    }

    async fn look_up(&mut self, query: SchemaQuery) -> Result<(), CliError> {
        let lookup = match self.source.find(&query).await {
            Ok(lookup) => lookup,
            Err(error) if self.has_read_registry => {
                Lookup::Unavailable(format!("Its schema cannot be read: {error}."))
            }
            Err(error) => return Err(error),
        };
        self.has_read_registry = true;
        self.filled_at.get_or_insert_with(Instant::now);
        self.decoder.insert(query, lookup);
        Ok(())
    }
}
