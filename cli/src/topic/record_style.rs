//! The output of consumed records.

use std::io::Write;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use milena_client::consumer::{ConsumedRecord, TimestampKind};
use serde_json::{Value, json};

use super::format::RecordFormat;
use super::schemas::{DecodedRecord, RecordDecoder};
use crate::output::CliError;

/// How to print records.
pub struct RecordStyle {
    /// The format, unless `json` is set.
    pub format: RecordFormat,
    /// Whether null is printed as `NULL`.
    pub null: bool,
    /// Whether to print JSON.
    pub json: bool,
    /// Decodes keys and values that have a schema.
    pub decoder: Option<RecordDecoder>,
}

impl RecordStyle {
    /// Prints a record.
    pub async fn write(
        &mut self,
        record: &ConsumedRecord,
        out: &mut impl Write,
    ) -> Result<(), CliError> {
        let decoded = match &mut self.decoder {
            Some(decoder) => decoder.decode(record).await?,
            None => DecodedRecord::default(),
        };
        if self.json {
            writeln!(out, "{}", json(record, &decoded))?;
            return Ok(());
        }
        let null: &[u8] = if self.null { b"NULL" } else { b"" };
        if decoded.key.is_none() && decoded.value.is_none() {
            return Ok(self.format.write(record, null, out)?);
        }
        let record = ConsumedRecord {
            key: decoded.key.map(Bytes::from).or_else(|| record.key.clone()),
            value: decoded.value.map(Bytes::from).or_else(|| record.value.clone()),
            ..record.clone()
        };
        Ok(self.format.write(&record, null, out)?)
    }
}

/// Converts a record to kcat's JSON format. Bytes that are not text become `{"base64": …}`, and
/// decoded keys and values are embedded as JSON.
fn json(record: &ConsumedRecord, decoded: &DecodedRecord) -> Value {
    let part = |decoded: &Option<String>, bytes: Option<&Bytes>| {
        let document = decoded.as_ref().and_then(|json| serde_json::from_str(json).ok());
        document.unwrap_or_else(|| text(bytes))
    };
    let headers: Vec<Value> = record
        .headers
        .iter()
        .flat_map(|(name, value)| [json!(name), text(value.as_ref())])
        .collect();
    json!({
        "topic": *record.topic,
        "partition": record.partition.0,
        "offset": record.offset.0,
        "tstype": match record.timestamp_kind {
            TimestampKind::Created => "create",
            TimestampKind::Appended => "logappend",
        },
        "ts": record.timestamp.0,
        "headers": headers,
        "key": part(&decoded.key, record.key.as_ref()),
        "payload": part(&decoded.value, record.value.as_ref()),
    })
}

fn text(bytes: Option<&Bytes>) -> Value {
    match bytes.map(|bytes| (bytes, std::str::from_utf8(bytes))) {
        None => Value::Null,
        Some((_, Ok(text))) => json!(text),
        Some((bytes, Err(_))) => json!({ "base64": STANDARD.encode(bytes) }),
    }
}
