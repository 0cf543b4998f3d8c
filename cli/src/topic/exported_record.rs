//! Parses the records of the console's JSON Lines export and of the REST API, for
//! `produce --input json`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use milena_client::producer::NewRecord;
use milena_protocol::ids::{PartitionIndex, Timestamp};
use milena_reports::format::{json_checksum, timestamp};
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

/// Why a record of a transaction with an unknown outcome is not copied.
pub const PENDING: &str = "its transaction may have been aborted; export it again, or remove \
                           \"transaction\" from the line";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ExportedRecord<'a> {
    #[serde(rename = "topic_name")]
    _topic_name: Option<String>,
    #[serde(rename = "offset")]
    _offset: Option<i64>,
    partition_id: Option<i32>,
    timestamp: Option<String>,
    #[serde(default)]
    headers: Vec<ExportedHeader>,
    #[serde(borrow)]
    key: Option<ExportedData<'a>>,
    #[serde(borrow)]
    value: Option<ExportedData<'a>>,
    transaction: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ExportedHeader {
    name: String,
    value: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ExportedData<'a> {
    #[serde(rename = "type")]
    format: String,
    #[serde(borrow)]
    data: &'a RawValue,
    schema: Option<Value>,
    /// The stored bytes as base64, if `data` was decoded or has other whitespace.
    stored: Option<String>,
}

/// Parses a line for `topic`. Returns `None` for a record of an aborted transaction.
///
/// # Errors
/// A message that names the invalid field.
pub fn parse(line: &[u8], topic: &str) -> Result<Option<NewRecord>, String> {
    let exported: ExportedRecord<'_> = serde_json::from_slice(line)
        .map_err(|error| format!("it is not a record as the console exports it: {error}"))?;
    match exported.transaction.as_deref() {
        None => {}
        Some("aborted") => return Ok(None),
        Some(_) => return Err(PENDING.to_owned()),
    }
    let mut record = NewRecord::new(topic);
    record.partition = exported.partition_id.map(PartitionIndex);
    record.timestamp = exported.timestamp.as_deref().map(time).transpose()?;
    record.key = exported.key.map(|key| key.into_bytes("the key")).transpose()?.flatten();
    record.value = exported.value.map(|it| it.into_bytes("the value")).transpose()?.flatten();
    for ExportedHeader { name, value } in exported.headers {
        let value = value.map(|text| base64(&text, &format!("the value of header {name:?}")));
        record.headers.push((name, value.transpose()?));
    }
    Ok(Some(record))
}

impl ExportedData<'_> {
    fn into_bytes(self, part: &str) -> Result<Option<Bytes>, String> {
        let json = self.data.get();
        let schema = self.schema.filter(|schema| schema.get("problem").is_none());
        let checksum = schema.as_ref().and_then(|schema| schema.get("data_checksum"));
        if checksum.is_some_and(|checksum| *checksum != json_checksum::of(json)) {
            return Err(format!(
                "{part} was edited, but its stored bytes would be written; edit the output of \
                 `topic consume --decode --json` instead, and produce it with --encode"
            ));
        }
        let is_decoded = schema.is_some();
        if let Some(stored) = self.stored {
            let stored = base64(&stored, &format!("\"stored\" of {part}"))?;
            let tree = |bytes: &[u8]| serde_json::from_slice::<Value>(bytes).ok();
            // Otherwise the data was edited after the export.
            if is_decoded || tree(&stored) == tree(json.as_bytes()) {
                return Ok(Some(stored));
            }
        }
        if is_decoded {
            return Err(format!("{part} is decoded and lacks its stored bytes; export it again"));
        }
        let text = || {
            serde_json::from_slice::<String>(json.as_bytes())
                .map_err(|_| format!("the data of {part} must be a string"))
        };
        match self.format.as_str() {
            _ if json == "null" => Ok(None),
            "JSON" => Ok(Some(Bytes::copy_from_slice(json.as_bytes()))),
            "STRING" => Ok(Some(text()?.into())),
            "BINARY" => base64(&text()?, part).map(Some),
            other => Err(format!("{part} has the type {other:?}; use BINARY, JSON or STRING")),
        }
    }
}

fn time(text: &str) -> Result<Timestamp, String> {
    timestamp::read(text)
        .ok_or_else(|| "\"timestamp\" must be a time such as 2026-02-05T19:14:42Z".to_owned())
}

fn base64(text: &str, part: &str) -> Result<Bytes, String> {
    STANDARD.decode(text).map(Bytes::from).map_err(|error| format!("{part} is not base64: {error}"))
}
