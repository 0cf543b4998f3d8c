//! Converts keys and values to JSON and back, with the schemas that have been looked up for them.

use std::collections::BTreeMap;

use crate::context::{self, Contexts};
use crate::lookup::{Lookup, MAX_CACHE_BYTES, SchemaQuery, SchemaVersion};
use crate::payload::{Payload, SchemaId};

/// A key or a value, and where it comes from.
#[derive(Clone, Copy, Debug)]
pub struct Encoded<'a> {
    pub topic: &'a str,
    pub is_key: bool,
    /// The header that identifies its schema, if there is one.
    pub header: Option<&'a [u8]>,
    pub bytes: &'a [u8],
}

#[derive(Debug)]
pub enum Decoded {
    /// It references no schema.
    Plain,
    /// Its schema must first be looked up, and passed to [`Decoder::insert`].
    Unready(SchemaQuery),
    /// It was decoded with this schema version.
    Json(SchemaVersion, String),
    /// It has no usable schema, or does not match it. The reason is a full sentence.
    DecodeFailure(String),
}

/// A key or a value that was encoded from JSON.
#[derive(Debug)]
pub struct EncodedJson {
    pub bytes: Vec<u8>,
    /// How many of the first bytes identify the schema and the type in it.
    pub prefix_bytes: usize,
}

/// Remembers lookups for a short time, such as one request. It never notices that a registry has
/// changed, so a reader that runs for long replaces it regularly.
#[derive(Debug, Default)]
pub struct Decoder {
    /// By topic, then by id and whether it is for keys.
    lookups: BTreeMap<String, BTreeMap<(SchemaId, bool), Lookup>>,
    bytes: usize,
}

impl Decoder {
    /// Converts a key or a value to JSON of at most `limit` bytes.
    pub fn decode(&self, encoded: Encoded<'_>, limit: usize) -> Decoded {
        let Encoded { topic, is_key, header, bytes } = encoded;
        let Some(payload) = Payload::of(bytes, header) else { return Decoded::Plain };
        let id = payload.schema;
        let found = match self.lookups.get(topic).and_then(|known| known.get(&(id, is_key))) {
            None => {
                let (topic, contexts) = (topic.to_owned(), Contexts::default());
                return Decoded::Unready(SchemaQuery { id, topic, is_key, contexts });
            }
            Some(Lookup::Found(found)) => found,
            Some(Lookup::Unavailable(_)) if !payload.is_certain() => return Decoded::Plain,
            Some(Lookup::Unavailable(reason)) => return Decoded::DecodeFailure(reason.clone()),
        };
        let SchemaVersion { subject, version, .. } = &found.version;
        // A number can contain the id of another topic's schema by chance.
        let may_be_plain =
            || !payload.is_certain() && !context::split(subject).1.starts_with(topic);
        match found.schema.as_ref() {
            Err(_) if may_be_plain() => Decoded::Plain,
            Err(error) => Decoded::DecodeFailure(format!(
                "Its schema, version {version} of {subject}, cannot be read: {error}."
            )),
            Ok(schema) => match schema.json(&payload, limit) {
                Ok(json) => Decoded::Json(found.version.clone(), json),
                Err(_) if may_be_plain() => Decoded::Plain,
                Err(error) => Decoded::DecodeFailure(format!(
                    "It does not match version {version} of {subject}: {error}."
                )),
            },
        }
    }

    /// Encodes JSON, in the form that [`Decoder::decode`] returns, with the schema of `model`. Only
    /// the [prefix](EncodedJson::prefix_bytes) of the model's bytes is needed.
    ///
    /// # Errors
    /// A full sentence, if the JSON does not match or the schema has not been looked up.
    pub fn encode(&self, model: Encoded<'_>, json: &str) -> Result<EncodedJson, String> {
        let Encoded { topic, is_key, header, bytes } = model;
        let payload = Payload::of(bytes, header).ok_or("It has no schema id.")?;
        let found = match self.lookups.get(topic).and_then(|it| it.get(&(payload.schema, is_key))) {
            Some(Lookup::Found(found)) => found,
            Some(Lookup::Unavailable(reason)) => return Err(reason.clone()),
            None => return Err("Its schema is not available.".to_owned()),
        };
        let SchemaVersion { subject, version, .. } = &found.version;
        let schema = found.schema.as_ref().as_ref().map_err(Clone::clone);
        let (data, replaced) =
            schema.and_then(|it| it.encode(&payload, json)).map_err(|error| {
                format!("It cannot be encoded with version {version} of {subject}: {error}.")
            })?;
        let prefix = &bytes[..bytes.len() - replaced.len()];
        Ok(EncodedJson { bytes: [prefix, &data].concat(), prefix_bytes: prefix.len() })
    }

    /// Remembers the result of a lookup. Earlier ones may be forgotten.
    pub fn insert(&mut self, query: SchemaQuery, lookup: Lookup) {
        if self.bytes > MAX_CACHE_BYTES {
            *self = Self::default();
        }
        self.bytes += lookup.bytes();
        self.lookups.entry(query.topic).or_default().insert((query.id, query.is_key), lookup);
    }
}
