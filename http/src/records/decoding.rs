//! Decodes keys and values that were written with a schema into JSON, and encodes edited JSON.

use std::collections::VecDeque;

use milena_runtime::system::blocking;
use milena_schemas::decoder::{Decoded, Decoder, Encoded, EncodedJson};
use milena_schemas::lookup::SchemaQuery;
use milena_schemas::payload::{KEY_HEADER, VALUE_HEADER};

use super::record_view::{ShownData, ShownRecord, ShownSchema};
use super::schema_source::SchemaSource;
use crate::context::request_context::HttpRequestContext;

/// The maximum size of the JSON for a key or value, in bytes.
const MAX_JSON_BYTES: usize = 1 << 20;

/// Decodes the records of one page, with the schemas as they are when it first needs one. The
/// default leaves every record unchanged.
#[derive(Default)]
pub struct RecordDecoder {
    source: Option<SchemaSource>,
    decoder: Decoder,
}

impl HttpRequestContext {
    pub fn decoder(&self) -> RecordDecoder {
        RecordDecoder { source: Some(SchemaSource::default()), decoder: Decoder::default() }
    }
}

impl RecordDecoder {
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
                    if let Some(missing) = self.decode(&mut record) {
                        records.push_front(record);
                        return Some(missing);
                    }
                    if !take(record) {
                        break;
                    }
                }
                None
            });
            let (Some(query), Some(source)) = (missing, &mut self.source) else { return records };
            let lookup = source.find(call, &query).await;
            self.decoder.insert(query, lookup);
        }
    }

    /// Returns whether a lookup failed because the registry could not be read.
    pub fn has_failed(&self) -> bool {
        self.source.as_ref().is_some_and(|source| source.has_failed)
    }

    pub async fn one(&mut self, call: &HttpRequestContext, encoded: Encoded<'_>) -> Decoded {
        let Some(source) = &mut self.source else { return Decoded::Plain };
        loop {
            let decoder = &self.decoder;
            match blocking::run_blocking_in_place(|| decoder.decode(encoded, MAX_JSON_BYTES)) {
                Decoded::Unready(query) => {
                    let lookup = source.find(call, &query).await;
                    self.decoder.insert(query, lookup);
                }
                decoded => return decoded,
            }
        }
    }

    /// Encodes JSON with the schema that `model` references.
    ///
    /// # Errors
    /// A full sentence, if the schema is unavailable or the JSON does not match it.
    pub async fn encode(
        &mut self,
        call: &HttpRequestContext,
        model: Encoded<'_>,
        json: &str,
    ) -> Result<EncodedJson, String> {
        // This looks up the schema.
        self.one(call, model).await;
        blocking::run_blocking_in_place(|| self.decoder.encode(model, json))
    }

    /// Decodes the key and the value. Returns the schema that must be looked up first, if any.
    fn decode(&self, record: &mut ShownRecord) -> Option<SchemaQuery> {
        self.source.as_ref()?;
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
            let shown = match self.decoder.decode(encoded, MAX_JSON_BYTES) {
                Decoded::Plain => continue,
                Decoded::Json(version, json) => {
                    ShownData::of_json(json, ShownSchema::of(&version), &bytes)
                }
                Decoded::DecodeFailure(problem) => data.with_problem(problem),
                Decoded::Unready(query) => return Some(query),
            };
            *(if is_key { &mut record.key } else { &mut record.value }) = Some(shown);
        }
        None
    }
}
