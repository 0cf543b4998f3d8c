//! A parsed schema that can convert keys and values to JSON.

use serde::de::IgnoredAny;
use serde_json::Value;

use crate::avro::AvroSchema;
use crate::decode_failure::DecodeFailure;
use crate::json::JsonWriter;
use crate::payload::Payload;
use crate::protobuf::ProtobufSchema;

/// The language of a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SchemaType {
    Avro,
    Protobuf,
    /// JSON Schema.
    Json,
    /// A language that is not supported here.
    Other,
}

impl SchemaType {
    /// Parses a registry's name for a schema type.
    #[must_use]
    pub fn from_name(name: &str) -> Self {
        match name {
            "AVRO" => Self::Avro,
            "PROTOBUF" => Self::Protobuf,
            "JSON" => Self::Json,
            _ => Self::Other,
        }
    }

    /// Returns the display name.
    #[must_use]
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
pub enum Schema {
    Avro(AvroSchema),
    Protobuf(ProtobufSchema),
    /// JSON Schema: the data is JSON already.
    Json,
}

impl Schema {
    /// Parses a schema. `references` are the schemas that it refers to, each with the name that the
    /// reference gives it.
    pub(crate) fn parse(
        kind: SchemaType,
        references: &[(&str, &str)],
        text: &str,
    ) -> Result<Self, DecodeFailure> {
        Ok(match kind {
            SchemaType::Avro => {
                let texts = references.iter().map(|(_, text)| *text).chain([text]);
                Self::Avro(AvroSchema::parse(texts)?)
            }
            SchemaType::Protobuf => Self::Protobuf(ProtobufSchema::parse(references, text)?),
            SchemaType::Json => Self::Json,
            SchemaType::Other => return Err("its type is unknown".into()),
        })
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
                schema.write(&path, message, &mut out)?;
            }
            Self::Json => {
                const NO_JSON: &str = "it is not JSON";
                let text = std::str::from_utf8(payload.data()).map_err(|_| NO_JSON)?;
                // Check the size before parsing into a tree, which can take 100 times as much
                // memory.
                out.check_room(text.len())?;
                if text.contains(['\n', '\r']) {
                    out.value(serde_json::from_str::<Value>(text).map_err(|_| NO_JSON)?)?;
                } else {
                    serde_json::from_str::<IgnoredAny>(text).map_err(|_| NO_JSON)?;
                    out.raw(text)?;
                }
            }
        }
        Ok(out.finish())
    }
}
