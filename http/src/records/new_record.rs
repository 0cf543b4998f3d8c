//! Records as clients send them: JSON with a key and a value, each with its encoding.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::context::error::Failure;

/// How a key or a value is encoded in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
pub enum Format {
    /// Any bytes, as base64.
    Binary,
    /// A JSON document, stored exactly as sent.
    Json,
    /// A string, stored as UTF-8.
    String,
}

/// A record to produce.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewRecord {
    /// The partition. By default it is chosen by the hash of the key, and records without a key are
    /// distributed round-robin. In a compacted topic, a tombstone goes to each partition that holds
    /// its key.
    pub partition_id: Option<i32>,
    /// The headers, in order.
    pub headers: Option<Vec<NewHeader>>,
    /// The key; none by default.
    pub key: Option<Data>,
    /// The value. A record without one is a tombstone, which deletes the key from a compacted
    /// topic.
    pub value: Option<Data>,
    /// The timestamp in RFC 3339; the current time by default.
    #[schema(format = DateTime)]
    pub timestamp: Option<String>,
    /// Ignored, so that a record can be produced as it was consumed.
    pub topic_name: Option<String>,
    /// Ignored, and only allowed together with `topic_name`.
    pub offset: Option<i64>,
}

/// A header of a record.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewHeader {
    /// The header name.
    pub name: String,
    /// The header value, as base64.
    #[schema(format = Byte)]
    value: Option<String>,
}

/// A key or a value.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Data {
    /// The encoding: `BINARY`, `JSON` or `STRING`.
    #[serde(rename = "type")]
    #[schema(value_type = Format)]
    format: Option<String>,
    /// The data. Null or missing means no key or no value.
    #[schema(value_type = Value, required = false)]
    data: Option<Box<RawValue>>,
    #[schema(ignore)]
    subject: Option<IgnoredAny>,
    #[schema(ignore)]
    subject_name_strategy: Option<IgnoredAny>,
    #[schema(ignore)]
    schema_id: Option<IgnoredAny>,
    #[schema(ignore)]
    schema_version: Option<IgnoredAny>,
    #[schema(ignore)]
    schema: Option<IgnoredAny>,
}

/// The bytes of a key or a value, with their encoding in the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordPayload {
    /// The encoding in the request.
    pub format: Format,
    /// The bytes, if there are any.
    pub bytes: Option<Vec<u8>>,
}

impl NewRecord {
    /// Returns the key, if this is a valid tombstone without a partition.
    pub fn unplaced_tombstone_key(&self) -> Option<Vec<u8>> {
        let has_value = self.value.as_ref().is_some_and(|value| value.data.is_some());
        let key = self.key.as_ref().filter(|_| !has_value && self.partition_id.is_none())?;
        key.payload("the key").ok()?.bytes
    }
}

impl NewHeader {
    pub fn bytes(&self) -> Result<Option<Vec<u8>>, Failure> {
        let decode = |text| decode(text, &format!("the value of header {:.200}", self.name));
        self.value.as_deref().map(decode).transpose()
    }
}

impl Data {
    fn format(&self) -> Result<Format, Failure> {
        let schema = [
            &self.subject,
            &self.subject_name_strategy,
            &self.schema_id,
            &self.schema_version,
            &self.schema,
        ];
        if schema.into_iter().any(Option::is_some) {
            return Err(Failure::unprocessable(NO_REGISTRY));
        }
        match self.format.as_deref() {
            Some("BINARY") => Ok(Format::Binary),
            Some("JSON") => Ok(Format::Json),
            Some("STRING") => Ok(Format::String),
            // Without a type, Confluent uses the latest schema from its registry.
            None | Some("AVRO" | "JSONSCHEMA" | "PROTOBUF") => {
                Err(Failure::unprocessable(NO_REGISTRY))
            }
            Some(other) => Err(Failure::bad_request(format!(
                "unknown type {other}; use BINARY, JSON or STRING"
            ))),
        }
    }

    /// Decodes the data. `part` is its name in errors.
    ///
    /// # Errors
    /// 400 if the data does not match its type, 422 if it needs a schema.
    pub fn payload(&self, part: &str) -> Result<RecordPayload, Failure> {
        let format = self.format()?;
        let Some(data) = self.data.as_deref().map(RawValue::get) else {
            return Ok(RecordPayload { format, bytes: None });
        };
        let bytes = match format {
            Format::Json => data.as_bytes().to_vec(),
            Format::Binary => decode(&text(data)?, part)?,
            _ => text(data)?.into_bytes(),
        };
        Ok(RecordPayload { format, bytes: Some(bytes) })
    }
}

const NO_REGISTRY: &str =
    "schemas are not supported: set the type to BINARY, JSON or STRING, without a schema";

fn text(data: &str) -> Result<String, Failure> {
    serde_json::from_str(data).map_err(|_| {
        Failure::bad_request("data of the types BINARY and STRING must be a JSON string")
    })
}

fn decode(text: &str, part: &str) -> Result<Vec<u8>, Failure> {
    BASE64
        .decode(text)
        .map_err(|error| Failure::bad_request(format!("{part} is not base64: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn payload(json: &str) -> Result<RecordPayload, u32> {
        let data: Data = serde_json::from_str(json).expect("data");
        data.payload("the value").map_err(|failure| failure.into_body().error_code)
    }

    /// A value would be stored as other bytes than its sender meant.
    #[test]
    fn data_becomes_the_bytes_that_its_type_means() {
        let cases: [(&str, &[u8]); 6] = [
            (r#"{"type":"STRING","data":"naïve\n"}"#, "naïve\n".as_bytes()),
            (r#"{"type":"STRING","data":""}"#, b""),
            (r#"{"type":"BINARY","data":"AP8="}"#, &[0, 255]),
            (r#"{"type":"JSON","data":{"b":1,"a":1.50}}"#, br#"{"b":1,"a":1.50}"#),
            (r#"{"type":"JSON","data":"text"}"#, br#""text""#),
            (r#"{"type":"JSON","data":12345678901234567890123}"#, b"12345678901234567890123"),
        ];
        for (json, bytes) in cases {
            assert_eq!(payload(json).unwrap().bytes.as_deref(), Some(bytes), "{json}");
        }
        assert_eq!(payload(r#"{"type":"STRING","data":null}"#).unwrap().bytes, None);
        assert_eq!(payload(r#"{"type":"BINARY"}"#).unwrap().bytes, None);
    }

    /// A value would be stored that does not match its type.
    #[test]
    fn data_that_is_not_what_it_says_is_refused() {
        assert_eq!(payload(r#"{"type":"BINARY","data":"%"}"#), Err(400));
        assert_eq!(payload(r#"{"type":"BINARY","data":1}"#), Err(400));
        assert_eq!(payload(r#"{"type":"STRING","data":{}}"#), Err(400));
        assert_eq!(payload(r#"{"data":1}"#), Err(422));
        assert_eq!(payload(r#"{"type":"AVRO","data":1}"#), Err(422));
        assert_eq!(payload(r#"{"type":"JSON","schema_id":1,"data":1}"#), Err(422));
    }
}
