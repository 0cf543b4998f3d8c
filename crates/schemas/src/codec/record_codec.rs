//! A schema of any language, prepared for checking and encoding records.

use crate::avro::AvroSchema;
use crate::decode_failure::DecodeFailure;
use crate::form::RecordForm;
use crate::json::input::parse_input;
use crate::json_schema::{JsonSchema, Names};
use crate::payload::{self, Payload};
use crate::protobuf::{ProtobufSchema, RecordMessage};
use crate::schema::SchemaType;
use crate::sources::{Source, dependency_order};

/// Why a schema cannot be used or a record does not match it: a clause without a final period, such
/// as `a string is not UTF-8, in "name"`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CodecError(String);

impl From<DecodeFailure> for CodecError {
    fn from(failure: DecodeFailure) -> Self {
        Self(failure.to_string())
    }
}

/// Checks and encodes the keys or values of one schema. Build it once, and share it among threads.
#[derive(Debug)]
pub struct RecordCodec(Language);

#[derive(Debug)]
enum Language {
    Avro(AvroSchema),
    Protobuf(ProtobufSchema, Vec<RecordMessage>),
    Json(JsonSchema),
}

impl RecordCodec {
    /// Prepares the first of `sources`. The others are the schemas that it references, directly or
    /// transitively. A Protobuf schema must be text.
    ///
    /// # Errors
    /// If the schema is not valid, exceeds a limit, or needs a schema that is not among `sources`.
    pub fn new(kind: SchemaType, sources: &[Source]) -> Result<Self, CodecError> {
        Ok(Self(match kind {
            SchemaType::Avro => {
                let order = dependency_order(sources).into_iter();
                let texts: Vec<&str> = order.map(|index| sources[index].text.as_str()).collect();
                Language::Avro(AvroSchema::parse(&texts)?)
            }
            SchemaType::Protobuf => {
                let schema = ProtobufSchema::parse(sources)?;
                let messages = schema.record_messages();
                Language::Protobuf(schema, messages)
            }
            SchemaType::Json => {
                let schema = JsonSchema::parse(sources)?;
                schema.patterns.compile();
                Language::Json(schema)
            }
            SchemaType::Other => return Err(CodecError("its type is unknown".to_owned())),
        }))
    }

    /// Checks that a key or a value decodes completely, and with JSON Schema that it is valid.
    /// `header` is the value of its [`payload::KEY_HEADER`] or [`payload::VALUE_HEADER`]. The
    /// caller has chosen the codec by [`payload::schema_id`], so the id is not examined.
    ///
    /// The work is linear in the size. With Avro and Protobuf, a match allocates nothing, except
    /// for the groups of proto2.
    ///
    /// # Errors
    /// If it does not match. The reason names the field, and contains none of the record's data.
    pub fn check(&self, bytes: &[u8], header: Option<&[u8]>) -> Result<(), CodecError> {
        Ok(self.check_framed(bytes, header, Names::Declared)?)
    }

    /// Encodes a new key or value, prefixed with the schema id, that passes [`Self::check`].
    ///
    /// `json` has the form that [`crate::decoder::Decoder::decode`] returns, or is ProtoJSON. With
    /// Avro, it may name the branch of any union, and leave out fields with a default. `message` is
    /// one of [`Self::message_names`], or its end after a dot if that is unique. The default is the
    /// first.
    ///
    /// # Errors
    /// If the JSON does not match, or there is no such message. The reason may quote the JSON.
    pub fn encode(
        &self,
        id: u32,
        message: Option<&str>,
        json: &str,
    ) -> Result<Vec<u8>, CodecError> {
        let json = json.trim_start_matches('\u{feff}');
        let message = self.find_message(message)?;
        let mut bytes = payload::prefix(id, message.map(|message| message.path.as_slice()));
        match &self.0 {
            Language::Avro(schema) => bytes.extend(schema.encode(json)?),
            Language::Protobuf(schema, _) => {
                let index = message.map_or(0, |message| message.index);
                bytes.extend(schema.encode_message(index, &parse_input(json)?)?);
            }
            Language::Json(_) => bytes.extend(json.trim_ascii().as_bytes()),
        }
        self.check_framed(&bytes, None, Names::All)?;
        Ok(bytes)
    }

    /// Like [`Self::encode`], but with an Avro schema, a string for `bytes` or `fixed` has one
    /// character for each byte, as in Avro's JSON encoding. That includes decimals.
    ///
    /// # Errors
    /// As for [`Self::encode`].
    pub fn encode_avro_json(
        &self,
        id: u32,
        message: Option<&str>,
        json: &str,
    ) -> Result<Vec<u8>, CodecError> {
        let (Language::Avro(schema), None) = (&self.0, message) else {
            return self.encode(id, message, json);
        };
        let data = schema.encode_avro_json(json.trim_start_matches('\u{feff}'))?;
        schema.check(&data)?;
        Ok([payload::prefix(id, None), data].concat())
    }

    /// Returns the full names of the messages of a Protobuf schema, each before its nested ones.
    /// The list is empty for the other languages.
    pub fn message_names(&self) -> Vec<&str> {
        let Language::Protobuf(_, messages) = &self.0 else { return Vec::new() };
        messages.iter().map(|message| message.full_name.as_str()).collect()
    }

    /// Describes the JSON that [`Self::encode`] takes for `message`.
    ///
    /// # Errors
    /// If there is no such message.
    pub fn fields(&self, message: Option<&str>) -> Result<RecordForm, CodecError> {
        let message = self.find_message(message)?;
        Ok(match &self.0 {
            Language::Avro(schema) => schema.form(),
            Language::Protobuf(schema, _) => schema.form(message.map_or(0, |it| it.index)),
            Language::Json(schema) => schema.form(),
        })
    }

    /// Returns the approximate memory use, in bytes. It does not grow.
    pub fn memory_bytes(&self) -> usize {
        let message_bytes = |message: &RecordMessage| {
            size_of_val(message) + message.full_name.len() + size_of_val(message.path.as_slice())
        };
        size_of::<Self>()
            + match &self.0 {
                Language::Avro(schema) => schema.bytes(),
                Language::Protobuf(schema, messages) => {
                    schema.bytes() + messages.iter().map(message_bytes).sum::<usize>()
                }
                Language::Json(schema) => schema.memory_bytes(),
            }
    }

    fn check_framed(
        &self,
        bytes: &[u8],
        header: Option<&[u8]>,
        names: Names,
    ) -> Result<(), DecodeFailure> {
        let Some(payload) = Payload::of(bytes, header) else {
            return Err("it has no schema id".into());
        };
        match &self.0 {
            Language::Avro(schema) => schema.check(payload.data()),
            Language::Protobuf(schema, _) => {
                let (path, message) = payload.message()?;
                schema.check(&path, message)
            }
            Language::Json(schema) => schema.check(payload.data(), names),
        }
    }

    /// Returns a message if, and only if, the language has messages.
    fn find_message(&self, name: Option<&str>) -> Result<Option<&RecordMessage>, DecodeFailure> {
        let (messages, name) = match (&self.0, name) {
            (Language::Protobuf(_, messages), Some(name)) => (messages, name),
            (Language::Protobuf(_, messages), None) => {
                return Ok(Some(messages.first().ok_or("the schema has no message")?));
            }
            (_, Some(_)) => return Err("only a Protobuf schema has messages to choose".into()),
            (_, None) => return Ok(None),
        };
        if let Some(exact) = messages.iter().find(|message| message.full_name == name) {
            return Ok(Some(exact));
        }
        let end = format!(".{name}");
        let mut found = messages.iter().filter(|message| message.full_name.ends_with(&end));
        match (found.next(), found.next()) {
            (Some(only), None) => Ok(Some(only)),
            (None, _) => Err(format!("the schema has no message {name:?}").into()),
            _ => Err(format!("several messages are called {name:?}: give the full name").into()),
        }
    }
}
