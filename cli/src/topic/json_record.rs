//! Parses the lines of `produce --input json`: those that `milena topic consume --json` prints, and
//! those that the console exports.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use milena_client::producer::NewRecord;
use milena_protocol::ids::{PartitionIndex, Timestamp};
use milena_protocol::record::expected_offset::EXPECTED_OFFSET_HEADER;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use super::exported_record;
use crate::time::in_another_unit;

/// The most bytes that JSON needs for one byte of a record, as in `\u0000`.
pub const MAX_EXPANSION: usize = 6;

/// Returns whether a line looks like the output of `topic consume --json`, or like an export.
pub fn is_printed(line: &[u8]) -> bool {
    line.starts_with(br#"{"topic_name":"#)
        || line.starts_with(br#"{"headers":["#)
            && (line.ends_with(br#""tstype":"create"}"#) || line.ends_with(br#""logappend"}"#))
}

/// Parses a line. The key and the partition of `template` take precedence over those in the line,
/// and its headers follow those in the line. Returns `None` for a record of an aborted transaction.
///
/// # Errors
/// A message that names the invalid field.
pub fn parse(line: &[u8], template: &NewRecord) -> Result<Option<NewRecord>, String> {
    let record = match is_exported(line) {
        true => exported_record::parse(line, &template.topic)?,
        false => parse_printed(line, template)?,
    };
    Ok(record.map(|mut record| {
        record.key = template.key.clone().or(record.key);
        record.partition = template.partition.or(record.partition);
        // A copy of a stored record names the offset that its original expected.
        let is_condition = |header: &(String, _)| header.0 == EXPECTED_OFFSET_HEADER;
        if record.headers.iter().any(is_condition) && has_offset(line) {
            record.headers.retain(|header| !is_condition(header));
        }
        record.headers.extend(template.headers.iter().cloned());
        record
    }))
}

fn has_offset(line: &[u8]) -> bool {
    let fields: BTreeMap<String, &RawValue> = serde_json::from_slice(line).unwrap_or_default();
    fields.contains_key("offset")
}

fn is_exported(line: &[u8]) -> bool {
    let fields: BTreeMap<String, &RawValue> = serde_json::from_slice(line).unwrap_or_default();
    !fields.contains_key("payload")
        && fields.get("value").is_some_and(|it| it.get() == "null" || it.get().starts_with('{'))
}

fn parse_printed(line: &[u8], template: &NewRecord) -> Result<Option<NewRecord>, String> {
    let fields: Map<String, Value> = serde_json::from_slice(line).map_err(|error| {
        let column = error.column();
        format!(
            "it is not a JSON object (column {column}); write one on each line, as \
             `topic consume --json` and `jq -c` do"
        )
    })?;
    // Otherwise a misspelled field would make a tombstone.
    if !fields.contains_key("payload") {
        return Err("it has no \"payload\"; write \"payload\": null for a tombstone".to_owned());
    }
    let mut record = NewRecord::new(template.topic.clone());
    // A copy keeps whatever timestamp its original has.
    let is_copy = fields.contains_key("tstype");
    for (name, value) in fields {
        match name.as_str() {
            "key" => record.key = bytes(&name, value)?,
            "payload" => record.value = bytes(&name, value)?,
            "headers" => record.headers = headers(value)?,
            "ts" => {
                let time = value.as_i64().filter(|time| *time >= Timestamp::NONE.0);
                let time = time.ok_or("\"ts\" must be milliseconds since 1970")?;
                if !is_copy && let Some(meant) = in_another_unit(Timestamp(time)) {
                    return Err(format!(
                        "\"ts\" looks like {meant} in another unit than milliseconds; convert it, \
                         or add \"tstype\": \"create\" to keep it"
                    ));
                }
                record.timestamp = Some(Timestamp(time));
            }
            "partition" => {
                let index = value.as_u64().and_then(|index| i32::try_from(index).ok());
                let index = index.ok_or("\"partition\" must be a partition number")?;
                record.partition = Some(PartitionIndex(index));
            }
            "transaction" => match value.as_str() {
                Some("aborted") => return Ok(None),
                Some("pending") => return Err(exported_record::PENDING.to_owned()),
                _ => return Err("\"transaction\" must be \"aborted\" or \"pending\"".to_owned()),
            },
            // Where the record was read. kcat adds the broker.
            "topic" | "offset" | "tstype" | "broker" => {}
            _ => {
                return Err(format!(
                    "unknown field {name:?}; use key, payload, headers, ts and partition"
                ));
            }
        }
    }
    Ok(Some(record))
}

fn bytes(field: &str, value: Value) -> Result<Option<Bytes>, String> {
    let decoded = match value {
        Value::Null => return Ok(None),
        Value::String(text) => Some(text.into_bytes()),
        Value::Object(object) if object.len() == 1 => {
            let encoded = object.get("base64").and_then(Value::as_str);
            encoded.and_then(|text| STANDARD.decode(text).ok())
        }
        _ => None,
    };
    decoded.map(|bytes| Some(Bytes::from(bytes))).ok_or_else(|| {
        format!(
            "{field:?} must be a string, null or {{\"base64\": …}}; consume without --decode, or \
             add --encode or --encode-keys"
        )
    })
}

fn headers(value: Value) -> Result<Vec<(String, Option<Bytes>)>, String> {
    let invalid = || "\"headers\" must be an array of alternating names and values".to_owned();
    let Value::Array(items) = value else { return Err(invalid()) };
    let mut items = items.into_iter();
    let mut headers = Vec::new();
    while let Some(name) = items.next() {
        let (Value::String(name), Some(value)) = (name, items.next()) else {
            return Err(invalid());
        };
        let value = bytes(&name, value).map_err(|why| format!("header {why}"))?;
        headers.push((name, value));
    }
    Ok(headers)
}
