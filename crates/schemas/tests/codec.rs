//! Checks the records of real clients in `records.jsonl`, as the broker does.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use milena_schemas::codec::RecordCodec;
use milena_schemas::payload::{VALUE_HEADER, schema_id};
use milena_schemas::schema::SchemaType;
use milena_schemas::sources::Source;
use serde_json::Value;

/// Builds the codec of a subject that has at most one reference.
fn codec(lines: &[Value], subject: &str) -> RecordCodec {
    let mut versions = lines.iter().map(|line| &line["value"]);
    let schema = versions.clone().find(|it| it["subject"] == subject).unwrap();
    let source = |schema: &Value| Source {
        text: schema["schema"].as_str().unwrap().to_owned(),
        references: Vec::new(),
    };
    let (mut sources, reference) = (vec![source(schema)], &schema["references"][0]);
    if let Some(name) = reference["name"].as_str() {
        sources[0].references.push((name.to_owned(), 1));
        sources.extend(versions.find(|it| it["subject"] == reference["subject"]).map(source));
    }
    let kind = SchemaType::from_name(schema["schemaType"].as_str().unwrap_or("AVRO"));
    RecordCodec::new(kind, &sources).unwrap()
}

#[test]
fn records_of_real_clients_pass_and_only_json_allocates() {
    let lines = include_str!("records.jsonl").lines();
    let lines: Vec<Value> = lines.map(|line| serde_json::from_str(line).unwrap()).collect();
    let bytes = |value: &Value| value.as_str().map(|text| BASE64.decode(text).unwrap());
    for (topic, count, allocations) in [
        ("customers", 3, 0),
        ("orders", 2, 0),
        ("orders2", 1, 0),
        ("people", 1, 0),
        ("clicks", 1, 1),
    ] {
        let codec = codec(&lines, &format!("{topic}-value"));
        for line in lines.iter().filter(|line| line["topic"] == topic).take(count) {
            let (value, header) = (bytes(&line["value"]), bytes(&line["headers"][VALUE_HEADER]));
            let (value, header) = (value.unwrap(), header.as_deref());
            let measured = allocation_counter::measure(|| {
                assert!(schema_id(&value, header).is_some(), "{topic}");
                assert_eq!(codec.check(&value, header), Ok(()), "{topic}");
            });
            assert_eq!(measured.count_total, allocations, "{topic}");
        }
    }
}
