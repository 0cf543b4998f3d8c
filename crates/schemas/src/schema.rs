//! A parsed schema that can convert keys and values to JSON and back.

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::avro::AvroSchema;
use crate::decode_failure::DecodeFailure;
use crate::json::JsonWriter;
use crate::json_schema::{JsonSchema, Names};
use crate::payload::Payload;
use crate::protobuf::ProtobufSchema;
use crate::sources::SchemaSources;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SchemaType {
    Avro,
    Protobuf,
    /// JSON Schema.
    Json,
    Other,
}

impl SchemaType {
    pub fn from_name(name: &str) -> Self {
        match name {
            "AVRO" => Self::Avro,
            "PROTOBUF" => Self::Protobuf,
            "JSON" => Self::Json,
            _ => Self::Other,
        }
    }

    /// Returns the name in a registry's API and records, which [`Self::from_name`] reads.
    pub fn api_name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Protobuf => "PROTOBUF",
            Self::Json => "JSON",
            Self::Other => "UNKNOWN",
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "Avro",
            Self::Protobuf => "Protobuf",
            Self::Json => "JSON Schema",
            Self::Other => "of an unknown type",
        }
    }
}

#[derive(Debug)]
pub(crate) enum Schema {
    Avro(AvroSchema),
    Protobuf(ProtobufSchema),
    /// The data is JSON already, so only encoding needs a valid schema.
    Json(Result<JsonSchema, DecodeFailure>),
}

impl Schema {
    pub(crate) fn parse(kind: SchemaType, sources: &SchemaSources) -> Result<Self, DecodeFailure> {
        Ok(match kind {
            SchemaType::Avro => Self::Avro(AvroSchema::parse(&sources.in_dependency_order())?),
            SchemaType::Protobuf => Self::Protobuf(ProtobufSchema::parse(&sources.sources)?),
            SchemaType::Json => Self::Json(JsonSchema::parse(&sources.sources)),
            SchemaType::Other => return Err("its type is unknown".into()),
        })
    }

    /// Returns the approximate memory use, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Avro(schema) => schema.bytes(),
            Self::Protobuf(schema) => schema.bytes(),
            Self::Json(schema) => schema.as_ref().map_or(0, JsonSchema::memory_bytes),
        }
    }

    /// Writes a key or a value as JSON of at most `limit` bytes, without line breaks.
    pub(crate) fn json(
        &self,
        payload: &Payload<'_>,
        limit: usize,
    ) -> Result<String, DecodeFailure> {
        let mut out = JsonWriter::new(limit);
        match self {
            Self::Avro(schema) => schema.write(payload.data(), &mut out)?,
            Self::Protobuf(schema) => {
                let (path, message) = payload.message()?;
                return schema.json(&path, message, limit);
            }
            Self::Json(_) => {
                const NO_JSON: &str = "it is not JSON";
                let text = std::str::from_utf8(payload.data()).map_err(|_| NO_JSON)?;
                out.check_room(text.len())?;
                serde_json::from_str::<IgnoredAny>(text).map_err(|_| NO_JSON)?;
                // No string contains a line break. Parsing would round numbers and sort keys.
                for line in text.split(['\n', '\r']) {
                    out.raw(line.trim_matches([' ', '\t']))?;
                }
            }
        }
        Ok(out.finish())
    }

    /// Encodes JSON as the same type as a payload. Returns that, and the part of the payload that
    /// it replaces.
    pub(crate) fn encode<'a>(
        &self,
        payload: &Payload<'a>,
        json: &str,
    ) -> Result<(Vec<u8>, &'a [u8]), DecodeFailure> {
        Ok(match self {
            Self::Avro(schema) => (schema.encode(json)?, payload.data()),
            Self::Protobuf(schema) => {
                let (path, message) = payload.message()?;
                (schema.encode(&path, json)?, message)
            }
            Self::Json(schema) => {
                let schema =
                    schema.as_ref().map_err(|it| format!("the schema is invalid: {it}"))?;
                schema.check(json.as_bytes(), Names::All)?;
                (json.into(), payload.data())
            }
        })
    }
}
