use milena_seeds::{Rng, quick_or_long};

use super::{FieldKind, RecordCodec};
use crate::payload::{SchemaId, schema_id};
use crate::schema::SchemaType;
use crate::sources::Source;

const AVRO: &str = r#"{"type":"record","name":"Order","fields":[
    {"name":"id","type":"long","doc":"The number."},
    {"name":"note","type":["null","string"],"default":null},
    {"name":"state","type":{"type":"enum","name":"State","symbols":["NEW","PAID"]},
        "default":"PAID"},
    {"name":"day","type":{"type":"int","logicalType":"date"},"default":1},
    {"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":4,"scale":2},
        "default":"\u0004\u00d2"},
    {"name":"tags","type":{"type":"map","values":{"type":"array","items":"double"}},
        "default":{"a":[1]}},
    {"name":"next","type":["null","Order"],"default":null}]}"#;

const PROTOBUF: &str = r#"syntax = "proto3"; package shop;
    import "google/protobuf/timestamp.proto";
    message Order {
        int64 id = 1; string note = 2; State state = 3; repeated sint32 sizes = 7;
        map<string, Line> lines = 4; google.protobuf.Timestamp at = 5;
        oneof payment { string card = 8; bool cash = 9; }
        message Line { double price = 1; Order order = 2; }
    }
    message Refund { fixed32 amount = 1; }
    enum State { NEW = 0; PAID = 1; }"#;

const JSON: &str = r##"{"type":"object","required":["id"],"properties":{
    "id":{"type":"integer","exclusiveMinimum":0,"description":"The number."},
    "note":{"oneOf":[{"type":"null"},{"type":"string","minLength":2}]},
    "state":{"enum":["PAID","NEW"],"default":"NEW"},
    "tags":{"type":"object","additionalProperties":{"type":"boolean"}},
    "lines":{"type":"array","items":{"$ref":"#"}}}}"##;

const SCHEMAS: [(SchemaType, &str); 3] =
    [(SchemaType::Avro, AVRO), (SchemaType::Protobuf, PROTOBUF), (SchemaType::Json, JSON)];

fn codec(kind: SchemaType, text: &str) -> RecordCodec {
    RecordCodec::new(kind, &[Source { text: text.to_owned(), references: Vec::new() }]).unwrap()
}

fn reason(codec: &RecordCodec, data: &[u8]) -> String {
    codec.check(&[&[0, 0, 0, 0, 1], data].concat(), None).unwrap_err().to_string()
}

#[test]
fn a_codec_can_be_shared_among_threads() {
    fn shared<T: Send + Sync>() {}
    shared::<RecordCodec>();
}

#[test]
fn the_id_is_in_the_header_or_else_in_the_bytes() {
    let guid = [&[1][..], &7_u128.to_be_bytes()].concat();
    assert_eq!(schema_id(&[0, 0, 0, 1, 2, 9], None), Some(SchemaId::Number(258)));
    assert_eq!(schema_id(&[0, 0, 0, 1, 2], Some(&guid)), Some(SchemaId::Guid(7)));
    assert_eq!(schema_id(&[0, 0, 0, 1, 2], Some(b"")), None);
    assert_eq!(schema_id(&[0, 0, 0, 1], None), None);
}

#[test]
fn examples_encode_and_pass_with_the_id_in_either_position() {
    for (kind, text) in SCHEMAS {
        let codec = codec(kind, text);
        let example = codec.fields(None).unwrap().example;
        let bytes = codec.encode(7, None, &example).unwrap_or_else(|it| panic!("{example}: {it}"));
        assert_eq!(schema_id(&bytes, None), Some(SchemaId::Number(7)));
        let (header, data) = bytes.split_at(if kind == SchemaType::Protobuf { 6 } else { 5 });
        assert_eq!(codec.check(data, Some(header)), Ok(()), "{kind:?}");
        assert!(codec.check(&[&bytes[..], &[0]].concat(), None).is_err(), "{kind:?}");
        assert!(codec.check(&bytes[..bytes.len() - 1], None).is_err(), "{kind:?}");
    }
}

#[test]
fn missing_avro_fields_get_their_defaults() {
    let codec = codec(SchemaType::Avro, AVRO);
    let full = r#"{"id":1,"note":null,"state":"PAID","day":"1970-01-02","price":"12.34",
        "tags":{"a":[1.0]},"next":null}"#;
    assert_eq!(codec.encode(1, None, r#"{"id":1}"#).unwrap(), codec.encode(1, None, full).unwrap());
    assert_eq!(codec.encode(1, None, "{}").unwrap_err().to_string(), "the field \"id\" is missing");
}

#[test]
fn a_message_is_chosen_by_its_name() {
    let codec = codec(SchemaType::Protobuf, PROTOBUF);
    assert_eq!(codec.message_names(), ["shop.Order", "shop.Order.Line", "shop.Refund"]);
    for (name, indexes) in [("shop.Order", &[0][..]), ("Line", &[4, 0, 0]), ("Refund", &[2, 2])] {
        assert_eq!(&codec.encode(1, Some(name), "{}").unwrap()[5..], indexes, "{name}");
    }
    assert!(codec.encode(1, Some("fund"), "{}").is_err());
}

#[test]
fn forms_describe_the_top_level_fields() {
    let describe = |(kind, text): (SchemaType, &str), position: usize| {
        let field = codec(kind, text).fields(None).unwrap().fields.swap_remove(position);
        (field.name, field.kind, field.is_required, field.default, field.doc)
    };
    let some = |text: &str| Some(text.to_owned());
    let symbols = |symbols: [&str; 2]| FieldKind::Enum(symbols.map(str::to_owned).into());
    let [avro, protobuf, json] = SCHEMAS;
    for schema in [avro, json] {
        let id = ("id".into(), FieldKind::Integer, true, None, some("The number."));
        assert_eq!(describe(schema, 0), id);
        assert_eq!(describe(schema, 1).1, FieldKind::Text);
    }
    assert_eq!(
        describe(avro, 4),
        ("price".into(), FieldKind::Text, false, some("\"12.34\""), None)
    );
    let state = |order| ("state".into(), symbols(order), false, some("\"NEW\""), None);
    assert_eq!(describe(protobuf, 2), state(["NEW", "PAID"]));
    assert_eq!(describe(json, 2), state(["PAID", "NEW"]));
}

#[test]
fn a_reason_names_the_field_and_no_data() {
    let [avro, protobuf, json] = SCHEMAS.map(|(kind, text)| codec(kind, text));
    assert_eq!(reason(&avro, &[2, 0, 14]), "an enum has no such symbol, in \"state\"");
    assert_eq!(reason(&protobuf, &[0, 0x12, 1, 0xff]), "a string is not UTF-8, in \"note\"");
    assert_eq!(reason(&protobuf, &[0, 0x12, 5, b'a']), "it is truncated, in \"note\"");
    assert_eq!(reason(&protobuf, &[2, 18]), "its message index is not in the schema");
    let document = r#"{"id":1,"lines":[{"id":2,"tags":{"alice":"secret"}}]}"#;
    let expected = "the value at \"/lines/0/tags/*\" must have the type boolean";
    assert_eq!(reason(&json, document.as_bytes()), expected);
    // The author of a new record sees all names.
    let error = json.encode(1, None, document).unwrap_err();
    assert_eq!(error.to_string(), expected.replace('*', "alice"));
}

#[test]
fn required_protobuf_fields_must_be_present() {
    let fields: Vec<_> = (1..=130).map(|it| format!("required int32 f{it} = {it};")).collect();
    let codec = codec(SchemaType::Protobuf, &format!("message M {{ {} }}", fields.concat()));
    let bytes = codec.encode(1, None, &codec.fields(None).unwrap().example).unwrap();
    let error = codec.check(&bytes[..bytes.len() - 3], None).unwrap_err();
    assert_eq!(error.to_string(), "the required field \"f130\" is missing");
}

#[test]
fn a_few_bytes_cannot_take_much_time_or_stack() {
    let nulls = codec(SchemaType::Avro, r#"{"type":"array","items":"null"}"#);
    assert_eq!(reason(&nulls, &[0xfe, 0xff, 0xff, 0x7f, 0]), "it has too many values for its size");
    let endless = r#"{"type":"record","name":"r","fields":[{"name":"r","type":"r","default":{}}]}"#;
    let endless = codec(SchemaType::Avro, endless);
    assert!(reason(&endless, &[]).contains("more than 128 levels"));
    assert_eq!(endless.fields(None).unwrap().example, "null");
    assert!(endless.encode(1, None, "{}").is_err());
    let mut bytes = Vec::new();
    for _ in 0..200 {
        let mut outer = vec![0x0a];
        milena_base::protobuf::put_varint(&mut outer, bytes.len() as u64);
        bytes.splice(..0, outer);
    }
    bytes.insert(0, 0);
    let nested = codec(SchemaType::Protobuf, "message M { optional M m = 1; }");
    assert!(reason(&nested, &bytes).contains("more than 130 levels"));
}

fn mutate(bytes: &[u8], rng: &mut Rng) -> Vec<u8> {
    let (mut bytes, at) = (bytes.to_vec(), rng.index(bytes.len()));
    match rng.below(4) {
        0 => bytes[at] = rng.draw() as u8,
        1 => bytes[at] = b'0' + rng.below(10) as u8,
        2 => bytes.insert(at, bytes[rng.index(bytes.len())]),
        _ => drop(bytes.remove(at)),
    }
    bytes
}

#[test]
fn mutated_input_never_panics_and_what_encodes_passes() {
    for (kind, text) in SCHEMAS {
        let original = codec(kind, text);
        let example = original.fields(None).unwrap().example;
        let record = original.encode(1, None, &example).unwrap();
        for seed in 0..quick_or_long(300, 30_000) {
            let rng = &mut Rng::new(seed);
            let _ = original.check(&mutate(&record, rng), None);
            let json = mutate(example.as_bytes(), rng);
            if let Ok(bytes) = original.encode(1, None, &String::from_utf8_lossy(&json)) {
                assert_eq!(original.check(&bytes, None), Ok(()), "seed {seed}");
            }
            let text = String::from_utf8_lossy(&mutate(text.as_bytes(), rng)).into_owned();
            // Parsing Protobuf takes the longest.
            if seed % 4 == 0
                && let Ok(codec) =
                    RecordCodec::new(kind, &[Source { text, references: Vec::new() }])
            {
                let _ = codec.check(&record, None);
                let _ = codec.fields(None).map(|form| codec.encode(1, None, &form.example));
            }
        }
    }
}
