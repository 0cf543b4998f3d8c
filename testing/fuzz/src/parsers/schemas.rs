//! Avro, Protobuf and JSON schemas, the records that they describe, and filters on JSON.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use milena_schemas::codec::RecordCodec;
use milena_schemas::decoder::{Decoded, Decoder, Encoded};
use milena_schemas::definition::{CompatibilityPolicy, Definition, Direction, WorkBudget};
use milena_schemas::filter::{Conditions, FieldPath};
use milena_schemas::schema::SchemaType;
use milena_schemas::sources::Source;
use milena_schemas::{difference, json_tokens};
use serde_json::json;
use serde_json::value::RawValue;

use super::registry::SchemaTopic;
use crate::parser::{Harness, Outcome, unchanged};

const AVRO: &str = include_str!("../../seeds/order.avsc");
const AVRO_DOCUMENT: &str = include_str!("../../seeds/order.avro.json");
const PROTOBUF: [&str; 3] = [
    include_str!("../../seeds/order.proto"),
    include_str!("../../seeds/options.proto"),
    include_str!("../../seeds/edition.proto"),
];
const PROTOBUF_DOCUMENT: &str = include_str!("../../seeds/order.protobuf.json");
const JSON: [&str; 2] =
    [include_str!("../../seeds/order.schema.json"), include_str!("../../seeds/draft4.schema.json")];
const JSON_DOCUMENT: &str = include_str!("../../seeds/order.json");
const CONDITIONS: [&str; 2] = [
    "id >= 7 and not (tags[1] ~ 'b' || $.next.id <> 1.0e0) or state[\"a\"][0] = null",
    "name = two words && price < -1 and (next)",
];
/// The limit for the JSON of a record.
const JSON_BYTES: usize = 256 << 10;

pub fn avro_schemas() -> Harness {
    schemas(SchemaType::Avro, &[AVRO, r#"["null",{"type":"int","logicalType":"time-millis"}]"#])
}

pub fn protobuf_schemas() -> Harness {
    schemas(SchemaType::Protobuf, &PROTOBUF)
}

pub fn json_schemas() -> Harness {
    schemas(SchemaType::Json, &JSON)
}

/// Protobuf schemas in binary form, which clients send in base64.
pub fn protobuf_descriptors() -> Harness {
    let parsed = PROTOBUF.map(|text| parse(SchemaType::Protobuf, text).expect("a valid seed"));
    let seeds = parsed.each_ref().map(|schema| {
        let text = schema.formatted("serialized").expect("Protobuf has this format");
        STANDARD.decode(text).expect("the format is base64")
    });
    Harness::of_bytes(seeds, move |bytes| {
        read_schema(SchemaType::Protobuf, &STANDARD.encode(bytes), &parsed[2])
    })
}

fn schemas(kind: SchemaType, seeds: &[&str]) -> Harness {
    let old = parse(kind, seeds[0]).expect("a valid seed");
    Harness::of_text(seeds, move |text| read_schema(kind, text, &old))
}

fn sources(text: &str) -> [Source; 1] {
    [Source { text: text.to_owned(), references: Vec::new() }]
}

fn parse(kind: SchemaType, text: &str) -> Result<Definition, String> {
    Definition::parse(kind, &sources(text)).map_err(|error| error.0)
}

/// Uses a schema as the registry and the console do. The registry stores the text that it prints,
/// so it must be able to read that.
fn read_schema(kind: SchemaType, text: &str, old: &Definition) -> Outcome {
    difference::readable(kind, text);
    if let Ok(codec) = RecordCodec::new(kind, &sources(text)) {
        let example = codec.fields(None).map(|form| form.example).unwrap_or_default();
        for document in [example.as_str(), JSON_DOCUMENT] {
            let _ = codec.encode(1, None, document);
        }
    }
    let Ok(schema) = parse(kind, text) else { return Ok(false) };
    if schema.validate_names().is_err() || schema.validate_new().is_err() {
        return Ok(false);
    }
    for direction in [Direction::Backward, Direction::Forward] {
        let policy = CompatibilityPolicy::Strict;
        let _ = schema.incompatibilities(old, direction, policy, &mut WorkBudget::default());
    }
    let _ = schema.formatted("serialized");
    let read_own = |own: &str| parse(kind, own).map_err(|why| format!("cannot read {own}: {why}"));
    read_own(&schema.normalized_text())?;
    let printed = schema.text();
    unchanged(&printed, Some(&read_own(&printed)?.text()))
}

/// The encoder and the decoder of one schema, whose id is 1.
struct Codec {
    encoder: RecordCodec,
    decoder: Decoder,
}

impl Codec {
    fn new(kind: SchemaType, text: &str) -> Self {
        let key = json!({"keytype": "SCHEMA", "subject": "t-value", "version": 1});
        let value = json!({"id": 1, "schemaType": kind.api_name(), "schema": text});
        let mut topic = SchemaTopic(vec![(key.to_string().into(), Some(value.to_string().into()))]);
        let encoder = RecordCodec::new(kind, &sources(text)).expect("a valid seed");
        Self { encoder, decoder: topic.decoder_for(1) }
    }

    fn decode(&self, bytes: &[u8], header: Option<&[u8]>) -> Result<String, String> {
        let encoded = Encoded { topic: "t", is_key: false, header, bytes };
        match self.decoder.decode(encoded, JSON_BYTES) {
            Decoded::Json(_, json) => Ok(json),
            other => Err(format!("{other:?}")),
        }
    }

    /// What is encoded must be decodable, and must not change in a second round trip.
    fn read_json(&self, json: &str) -> Outcome {
        let Ok(bytes) = self.encoder.encode(1, None, json) else { return Ok(false) };
        let once = self.decode(&bytes, None).map_err(|why| format!("cannot decode it: {why}"))?;
        let bytes = self.encoder.encode(1, None, &once);
        let bytes = bytes.map_err(|why| format!("cannot encode {once}: {why}"))?;
        unchanged(&once, self.decode(&bytes, None).ok().as_ref())
    }

    fn read_record(&self, bytes: &[u8], header: Option<&[u8]>) -> Outcome {
        let _ = self.encoder.check(bytes, header);
        let Ok(json) = self.decode(bytes, header) else { return Ok(false) };
        serde_json::from_str::<&RawValue>(&json).map_err(|why| format!("{json}: {why}"))?;
        self.read_json(&json).map(|_| true)
    }
}

pub fn avro_data() -> Harness {
    records(Codec::new(SchemaType::Avro, AVRO), AVRO_DOCUMENT, 5)
}

pub fn protobuf_data() -> Harness {
    records(Codec::new(SchemaType::Protobuf, PROTOBUF[0]), PROTOBUF_DOCUMENT, 6)
}

/// Input 0 is a record that starts with its schema id, and input 1 a header with that id.
fn records(codec: Codec, document: &str, prefix_bytes: usize) -> Harness {
    let record = codec.encoder.encode(1, None, document).expect("a valid seed");
    let (header, data) = (record[..prefix_bytes].to_vec(), record[prefix_bytes..].to_vec());
    let seeds = [(0, record.clone()), (0, record.clone()), (0, record), (1, header)];
    Harness::indexed(seeds, move |index, bytes| match index {
        0 => codec.read_record(bytes, None),
        _ => codec.read_record(&data, Some(bytes)),
    })
}

pub fn avro_json() -> Harness {
    let codec = Codec::new(SchemaType::Avro, AVRO);
    Harness::of_text([AVRO_DOCUMENT], move |json| codec.read_json(json))
}

pub fn protobuf_json() -> Harness {
    let codec = Codec::new(SchemaType::Protobuf, PROTOBUF[0]);
    Harness::of_text([PROTOBUF_DOCUMENT], move |json| codec.read_json(json))
}

/// JSON as it is validated, filtered and indented.
pub fn json_data() -> Harness {
    let codec = Codec::new(SchemaType::Json, JSON[0]);
    let conditions = CONDITIONS.map(|text| text.parse::<Conditions>().expect("a valid seed"));
    Harness::of_text([JSON_DOCUMENT], move |json| {
        let indented = json_tokens::indent(json);
        if let Ok(document) = serde_json::from_str::<&RawValue>(json) {
            if !json_tokens::tokens(json).eq(json_tokens::tokens(&indented)) {
                return Err(format!("it is indented as {indented}"));
            }
            let compact = json_tokens::compact(json);
            if compact != json_tokens::tokens(json).collect::<String>() {
                return Err(format!("it is compacted as {compact}"));
            }
            for filter in &conditions {
                filter.are_met_by(Some(document));
            }
        }
        codec.read_json(json)
    })
}

pub fn filters() -> Harness {
    let document: &RawValue = serde_json::from_str(JSON_DOCUMENT).expect("a valid seed");
    Harness::of_text(CONDITIONS, move |text| {
        let _ = FieldPath::lenient(text).text_in(document);
        let parsed = text.parse::<Conditions>().map_err(|error| error.to_string());
        Ok(parsed.map(|filter| filter.are_met_by(Some(document))).is_ok())
    })
}
