//! Keeps the binary data of records off a terminal.

use bytes::Bytes;
use milena_client::consumer::ConsumedRecord;
use milena_schemas::payload::{KEY_HEADER, SchemaId, VALUE_HEADER, schema_id};

/// Returns whether a key or a value has a schema id, at its start or in the header of this name.
pub fn has_schema(bytes: &[u8], headers: &[(String, Option<Bytes>)], name: &str) -> bool {
    let header = headers.iter().rfind(|(other, _)| other == name);
    let id = schema_id(bytes, header.and_then(|(_, value)| value.as_deref()));
    // A small 64-bit integer looks like the id 0.
    id.is_some_and(|id| id != SchemaId::Number(0))
}

/// Returns a record with binary data escaped. Unless decoding was tried, a hint replaces a key or
/// value with a schema.
pub fn readable(record: &ConsumedRecord, was_decoded: bool) -> ConsumedRecord {
    let part = |bytes: &Bytes, header: &str| {
        if was_decoded || !has_schema(bytes, &record.headers, header) {
            return escape(bytes);
        }
        format!("<{} bytes with a schema; add --decode>", bytes.len()).into()
    };
    let mut readable = record.clone();
    readable.key = record.key.as_ref().map(|key| part(key, KEY_HEADER));
    readable.value = record.value.as_ref().map(|value| part(value, VALUE_HEADER));
    readable.headers.iter_mut().for_each(|(_, value)| *value = value.as_ref().map(escape));
    readable
}

/// Writes control characters and invalid UTF-8 as `\xHH`.
fn escape(bytes: &Bytes) -> Bytes {
    let mut escaped = Vec::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for byte in chunk.valid().bytes() {
            if byte.is_ascii_control() && !b"\t\n\r".contains(&byte) {
                escaped.extend(byte.escape_ascii());
            } else {
                escaped.push(byte);
            }
        }
        escaped.extend(chunk.invalid().escape_ascii());
    }
    escaped.into()
}
