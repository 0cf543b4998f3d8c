//! Encodes keys and values that are JSON with a registered schema, for `milena topic produce`.

use std::collections::BTreeMap;

use bytes::Bytes;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use milena_client::client::Client;
use milena_client::producer::NewRecord;
use milena_schemas::codec::RecordCodec;
use milena_schemas::payload::{KEY_HEADER, VALUE_HEADER};
use serde_json::value::{RawValue, to_raw_value};

use crate::connect::Connect;
use crate::output::{CliError, CliResult};
use crate::schema::registry::{Pending, Registry, kind};
use crate::schema::transport::RegistryOption;
use crate::table::printable;

/// The options that choose the schemas of new records.
#[derive(Args, Clone, Debug)]
pub struct Encoding {
    /// Reads each value as JSON, and encodes it with the latest schema of the subject TOPIC-value.
    /// The options --value-… choose another schema, and imply this one.
    #[arg(long)]
    encode: bool,
    /// The subject of the values' schema.
    #[arg(long, value_name = "SUBJECT", value_parser = NonEmptyStringValueParser::new())]
    value_subject: Option<String>,
    /// The version of the values' schema.
    #[arg(long, value_name = "VERSION", value_parser = clap::value_parser!(i32).range(1..))]
    value_version: Option<i32>,
    /// The id of the values' schema.
    #[arg(long, value_name = "ID", conflicts_with = "value_version")]
    value_schema_id: Option<u32>,
    /// The Protobuf message of the values; by default the schema's first.
    #[arg(long, value_name = "NAME")]
    value_message: Option<String>,
    /// Like --encode, for keys and the subject TOPIC-key.
    #[arg(long)]
    encode_keys: bool,
    /// The subject of the keys' schema.
    #[arg(long, value_name = "SUBJECT", value_parser = NonEmptyStringValueParser::new())]
    key_subject: Option<String>,
    /// The version of the keys' schema.
    #[arg(long, value_name = "VERSION", value_parser = clap::value_parser!(i32).range(1..))]
    key_version: Option<i32>,
    /// The id of the keys' schema.
    #[arg(long, value_name = "ID", conflicts_with = "key_version")]
    key_schema_id: Option<u32>,
    /// The Protobuf message of the keys; by default the schema's first.
    #[arg(long, value_name = "NAME")]
    key_message: Option<String>,
    /// Reads Avro's bytes, fixed values and decimals as Avro's own tools print them, with one
    /// character for each byte. By default, bytes are base64 and decimals are digits.
    #[arg(long)]
    avro_json: bool,
    #[command(flatten)]
    pub registry: RegistryOption,
}

/// The options for either keys or values.
#[derive(Clone, Copy, Default, PartialEq)]
struct SchemaChoice<'a> {
    is_requested: bool,
    subject: Option<&'a str>,
    version: Option<i32>,
    id: Option<u32>,
    message: Option<&'a str>,
}

impl Encoding {
    /// Returns whether keys are encoded.
    pub fn has_keys(&self) -> bool {
        self.key() != SchemaChoice::default()
    }

    /// Returns whether values are encoded.
    pub fn has_values(&self) -> bool {
        self.value() != SchemaChoice::default()
    }

    /// Looks up the schemas. It needs a registry only if an option asks for one.
    pub async fn encoder(
        &self,
        topic: &str,
        connect: &Connect,
        client: &Client,
    ) -> CliResult<RecordEncoder> {
        let is_avro_json = self.avro_json;
        if !self.has_keys() && !self.has_values() {
            if is_avro_json {
                return Err(CliError::Usage("--avro-json needs --encode or --encode-keys".into()));
            }
            return Ok(RecordEncoder { key: None, value: None, is_avro_json });
        }
        let registry = Registry::open(&self.registry, connect, Some(client)).await?;
        let key = self.key().encoder(&registry, topic, "key").await?;
        let value = self.value().encoder(&registry, topic, "value").await?;
        Ok(RecordEncoder { key, value, is_avro_json })
    }

    fn key(&self) -> SchemaChoice<'_> {
        SchemaChoice {
            is_requested: self.encode_keys,
            subject: self.key_subject.as_deref(),
            version: self.key_version,
            id: self.key_schema_id,
            message: self.key_message.as_deref(),
        }
    }

    fn value(&self) -> SchemaChoice<'_> {
        SchemaChoice {
            is_requested: self.encode,
            subject: self.value_subject.as_deref(),
            version: self.value_version,
            id: self.value_schema_id,
            message: self.value_message.as_deref(),
        }
    }
}

impl SchemaChoice<'_> {
    async fn encoder(
        self,
        registry: &Registry,
        topic: &str,
        part: &str,
    ) -> CliResult<Option<PartEncoder>> {
        if self == Self::default() {
            return Ok(None);
        }
        let subject = self.subject.map_or_else(|| format!("{topic}-{part}"), str::to_owned);
        let (subject, version) = match self.id {
            Some(id) => registry.version_with_id(id, &subject).await?,
            None => (subject.clone(), registry.version(&subject, self.version).await?),
        };
        let name = printable(format!("version {} of {subject}", version.number));
        let sources = registry.sources(&subject, &version.schema, &Pending::new()).await?;
        let codec = sources.and_then(|sources| {
            RecordCodec::new(kind(&version.schema), &sources.sources).map_err(|why| why.to_string())
        });
        let codec = codec
            .map_err(|why| CliError::Cannot(printable(format!("{name} cannot be used: {why}"))))?;
        if let Err(why) = codec.fields(self.message) {
            let names = codec.message_names().join(", ");
            let names = if names.is_empty() { names } else { format!("; it has {names}") };
            return Err(CliError::Usage(format!("{name}: {why}{names}")));
        }
        let mismatch = format!("the {part} does not match {name}");
        let message = self.message.map(str::to_owned);
        Ok(Some(PartEncoder { codec, id: version.id, message, mismatch }))
    }
}

/// Encodes the parts of a record that have a schema.
pub struct RecordEncoder {
    key: Option<PartEncoder>,
    value: Option<PartEncoder>,
    is_avro_json: bool,
}

struct PartEncoder {
    codec: RecordCodec,
    id: u32,
    message: Option<String>,
    /// The start of an error.
    mismatch: String,
}

impl RecordEncoder {
    pub fn is_active(&self) -> bool {
        self.key.is_some() || self.value.is_some()
    }

    /// In a line of `topic consume --decode --json`, replaces the documents that are to be encoded
    /// with their text. Other lines stay as they are.
    pub fn quote_documents(&self, line: Bytes) -> Bytes {
        if !self.is_active() {
            return line;
        }
        let Ok(mut fields) = serde_json::from_slice::<BTreeMap<String, Box<RawValue>>>(&line)
        else {
            return line;
        };
        for (name, encoder) in [("key", &self.key), ("payload", &self.value)] {
            if let (Some(document), Some(_)) = (fields.get_mut(name), encoder)
                && document.get() != "null"
                && let Ok(quoted) = to_raw_value(document.get())
            {
                *document = quoted;
            }
        }
        serde_json::to_vec(&fields).map_or(line, Bytes::from)
    }

    /// Encodes a key and a value that are JSON. A null stays null.
    ///
    /// # Errors
    /// A message that names the field which does not match.
    pub fn encode(&self, mut record: NewRecord) -> Result<NewRecord, String> {
        for (encoder, part, header) in [
            (&self.key, &mut record.key, KEY_HEADER),
            (&self.value, &mut record.value, VALUE_HEADER),
        ] {
            let (Some(encoder), Some(bytes)) = (encoder, part) else { continue };
            let PartEncoder { codec, id, message, mismatch } = encoder;
            let json = str::from_utf8(bytes).map_err(|_| format!("{mismatch}: it is not UTF-8"))?;
            let encode = |is_avro_json| match is_avro_json {
                true => codec.encode_avro_json(*id, message.as_deref(), json),
                false => codec.encode(*id, message.as_deref(), json),
            };
            let encoded = encode(self.is_avro_json).map_err(|why| {
                let hint = "; if Avro's own tools have printed this JSON, add --avro-json";
                let hint = if encode(true).is_ok() { hint } else { "" };
                printable(format!("{mismatch}: {why}{hint}"))
            });
            *bytes = encoded?.into();
            // The header of a copied record would override the new id.
            record.headers.retain(|(name, _)| name != header);
        }
        Ok(record)
    }
}
