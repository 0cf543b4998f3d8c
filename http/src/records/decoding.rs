//! Decodes keys and values that were written with a schema into JSON. Schemas are read with the
//! caller's permissions from this cluster's `_schemas` topic, where schema registries store them.

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use milena_broker::access::{AclOperation, AclResource};
use milena_broker::os::blocking;
use milena_protocol::api::ApiKey;
use milena_schemas::payload::{KEY_HEADER, SchemaId, VALUE_HEADER};
use milena_schemas::registry::{self, Decoded, Encoded, LogPart, SchemaLog, SchemaRegistry};

use super::read::{MAX_LIMIT, ReadRequest};
use super::record_view::{ShownData, ShownRecord, ShownSchema};
use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;

/// The maximum size of the JSON for a key or value, in bytes.
const MAX_JSON_BYTES: usize = 1 << 20;
/// How long a request may spend reading schemas. The next request continues where it stopped.
const TIME_LIMIT: Duration = Duration::from_secs(2);

/// The topic `_schemas`, read for a request.
struct SchemaTopic<'a> {
    call: &'a HttpRequestContext,
    request: ReadRequest,
    deadline: Instant,
}

impl SchemaLog for SchemaTopic<'_> {
    type Error = Failure;

    async fn read(&mut self, offset: i64, is_single: bool) -> Result<Option<LogPart>, Failure> {
        if Instant::now() >= self.deadline {
            return Ok(None);
        }
        let mut wanted = self.request.clone();
        wanted.offset = offset.max(self.call.earliest_offset(registry::TOPIC, 0).await?);
        wanted.limit = if is_single { 1 } else { MAX_LIMIT };
        let page = self.call.read(&wanted).await?;
        if page.next_offset <= offset {
            return Ok(None);
        }
        let bytes = |data: &ShownData| data.bytes().into_owned();
        let records = page.records.iter().map(|record| {
            let key = record.key.as_ref().map(bytes).unwrap_or_default();
            (record.offset, key, record.value.as_ref().map(bytes))
        });
        Ok(Some(LogPart { records: records.collect(), next_offset: page.next_offset }))
    }
}

/// Decodes records for one request.
pub struct RecordDecoder {
    /// The request that reads `_schemas`; `None` if the topic does not exist or the caller may not
    /// read it.
    schemas: Option<ReadRequest>,
    /// The schemas that this request has looked up, for keys or values.
    tried: BTreeSet<(SchemaId, bool)>,
    /// Whether the decoder has read `_schemas` to its end.
    is_current: bool,
    deadline: Instant,
}

impl HttpRequestContext {
    /// Creates a decoder with the schemas that the caller may read.
    pub async fn decoder(&self) -> RecordDecoder {
        let right = (AclOperation::Read, AclResource::Topic(registry::TOPIC));
        let schemas = match self.check(ApiKey::Fetch, right) {
            Ok(()) => self.read_request(registry::TOPIC, 0).await.ok(),
            Err(_) => None,
        };
        RecordDecoder { schemas, ..RecordDecoder::idle() }
    }
}

impl RecordDecoder {
    /// Creates a decoder that leaves every record unchanged.
    pub fn idle() -> Self {
        let deadline = Instant::now() + TIME_LIMIT;
        Self { schemas: None, tried: BTreeSet::new(), is_current: false, deadline }
    }

    /// Decodes records in order and passes each to `take`, until that returns false. Returns the
    /// remaining records.
    pub async fn each(
        &mut self,
        call: &HttpRequestContext,
        mut records: VecDeque<ShownRecord>,
        mut take: impl FnMut(ShownRecord) -> bool + Send,
    ) -> VecDeque<ShownRecord> {
        loop {
            // Large documents take milliseconds to decode, which would stall other requests on this
            // thread.
            let missing = blocking::run_blocking_in_place(|| {
                while let Some(mut record) = records.pop_front() {
                    if let Some(missing) = self.decode(&call.schemas, &mut record) {
                        records.push_front(record);
                        return Some(missing);
                    }
                    if !take(record) {
                        break;
                    }
                }
                None
            });
            let Some((schema, topic, is_key)) = missing else { return records };
            // A record whose schema cannot be read is shown as bytes.
            if let Err(failure) = self.load(call, schema, (&topic, is_key)).await {
                tracing::debug!(message = failure.into_body().message, "cannot read _schemas");
            }
        }
    }

    async fn load(
        &mut self,
        call: &HttpRequestContext,
        schema: SchemaId,
        origin: (&str, bool),
    ) -> Result<(), Failure> {
        let Some(request) = self.schemas.clone() else { return Ok(()) };
        let mut log = SchemaTopic { call, request, deadline: self.deadline };
        if !std::mem::replace(&mut self.is_current, true) {
            call.schemas.catch_up(&mut log).await?;
        }
        call.schemas.load(schema, origin, &mut log).await
    }

    /// Decodes the key and the value. Returns the schema that must be loaded first, if any.
    fn decode(
        &mut self,
        schemas: &SchemaRegistry,
        record: &mut ShownRecord,
    ) -> Option<(SchemaId, String, bool)> {
        self.schemas.as_ref()?;
        for is_key in [true, false] {
            let name = if is_key { KEY_HEADER } else { VALUE_HEADER };
            let header = record.headers.iter().rev().find(|header| header.name == name);
            let header = header.and_then(|header| header.bytes());
            let data = if is_key { &record.key } else { &record.value };
            let Some(data) = data.as_ref().filter(|data| data.schema.is_none()) else { continue };
            // Only binary data can start with a schema id.
            if header.is_none() && !data.is_binary() {
                continue;
            }
            let bytes = data.bytes();
            let (topic, header) = (record.topic_name.as_str(), header.as_deref());
            let encoded = Encoded { topic, is_key, header, bytes: &bytes };
            let shown = match schemas.decode(encoded, MAX_JSON_BYTES) {
                Decoded::Plain => continue,
                Decoded::Json(version, json) => ShownData::of_json(json, ShownSchema::of(&version)),
                Decoded::DecodeFailure(problem) => data.with_problem(problem),
                Decoded::Unready { schema, is_certain } => {
                    if self.tried.insert((schema, is_key)) {
                        return Some((schema, topic.to_owned(), is_key));
                    }
                    if !is_certain {
                        continue;
                    }
                    data.with_problem(format!("Its schema {schema} is not in the topic _schemas."))
                }
            };
            *(if is_key { &mut record.key } else { &mut record.value }) = Some(shown);
        }
        None
    }
}
