//! Decodes keys and values that reference a schema into JSON, for `milena topic consume --decode`.

use std::collections::BTreeSet;
use std::time::Duration;

use milena_client::ClientError;
use milena_client::client::Client;
use milena_client::consumer::{ConsumedRecord, Consumer, ConsumerOptions, Reset, Start};
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_schemas::payload::{KEY_HEADER, SchemaId, VALUE_HEADER};
use milena_schemas::registry::{self, Decoded, Encoded, LogPart, SchemaLog, SchemaRegistry};

use crate::output::{CliError, print_stderr};

/// The maximum size of the JSON for a key or value, in bytes.
const MAX_JSON_BYTES: usize = 16 << 20;
/// How long one poll of `_schemas` waits.
const POLL: Duration = Duration::from_millis(500);
/// The maximum number of decode errors reported.
const NOTICES: u32 = 10;
const PARTITION: PartitionIndex = PartitionIndex(0);

/// The topic `_schemas`.
struct SchemaTopic(Consumer);

impl SchemaLog for SchemaTopic {
    type Error = ClientError;

    async fn read(&mut self, offset: i64, _: bool) -> Result<Option<LogPart>, ClientError> {
        let Self(consumer) = self;
        let position = consumer.position(registry::TOPIC, PARTITION);
        if position != Some(Offset(offset)) {
            consumer.assign(registry::TOPIC, PARTITION, Start::Offset(Offset(offset)));
        }
        loop {
            let records = consumer.poll(POLL).await?;
            if let Some(last) = records.last() {
                let next_offset = last.offset.0 + 1;
                let bytes = |bytes: Option<&bytes::Bytes>| bytes.map(|bytes| bytes.to_vec());
                let records = records.iter().map(|one| {
                    let key = bytes(one.key.as_ref()).unwrap_or_default();
                    (one.offset.0, key, bytes(one.value.as_ref()))
                });
                return Ok(Some(LogPart { records: records.collect(), next_offset }));
            }
            if consumer.is_at_end() {
                return Ok(None);
            }
        }
    }
}

/// The decoded parts of a record.
#[derive(Debug, Default)]
pub struct DecodedRecord {
    /// The key as JSON, if it has a schema.
    pub key: Option<String>,
    /// The value as JSON, if it has a schema.
    pub value: Option<String>,
}

/// Decodes records with the schemas of their cluster.
pub struct RecordDecoder {
    client: Client,
    schemas: SchemaRegistry,
    topic: SchemaTopic,
    /// Schemas that were looked up and do not exist.
    unknown: BTreeSet<SchemaId>,
    is_open: bool,
    notices: u32,
}

impl RecordDecoder {
    /// Creates a decoder. It reads no schemas until a record references one.
    pub fn new(client: &Client) -> Self {
        let options =
            ConsumerOptions { reset: Reset::Beginning, max_wait: POLL, ..Default::default() };
        Self {
            client: client.clone(),
            schemas: SchemaRegistry::default(),
            topic: SchemaTopic(Consumer::new(client, options)),
            unknown: BTreeSet::new(),
            is_open: false,
            notices: 0,
        }
    }

    /// Decodes the key and the value. A part that references no schema or does not match its schema
    /// is omitted; a mismatch is reported on standard error.
    ///
    /// # Errors
    /// If the topic `_schemas` does not exist or cannot be read.
    pub async fn decode(&mut self, record: &ConsumedRecord) -> Result<DecodedRecord, CliError> {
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
        loop {
            let reason = match self.schemas.decode(encoded, MAX_JSON_BYTES) {
                Decoded::Plain => return Ok(None),
                Decoded::Json(_, json) => return Ok(Some(json)),
                Decoded::DecodeFailure(reason) => reason,
                Decoded::Unready { schema, .. } if !self.unknown.contains(&schema) => {
                    self.load(schema, (&record.topic, is_key)).await?;
                    self.unknown.insert(schema);
                    continue;
                }
                Decoded::Unready { is_certain: false, .. } => return Ok(None),
                Decoded::Unready { schema, .. } => {
                    format!("Its schema {schema} is not in the topic _schemas.")
                }
            };
            self.notices += 1;
            if self.notices <= NOTICES {
                let part = if is_key { "key" } else { "value" };
                let ConsumedRecord { topic, partition, offset, .. } = record;
                print_stderr(format_args!(
                    "{topic}-{partition} at offset {offset}, {part}: {reason}"
                ));
            }
            return Ok(None);
        }
    }

    async fn load(&mut self, schema: SchemaId, origin: (&str, bool)) -> Result<(), CliError> {
        if !self.is_open {
            self.client.topic(registry::TOPIC, false).await?;
            self.is_open = true;
        }
        self.schemas.catch_up(&mut self.topic).await?;
        Ok(self.schemas.load(schema, origin, &mut self.topic).await?)
    }
}
