//! Validation of records against the schema registry.

use bytes::Bytes;
use milena_harness::command::assert_contains;
use milena_harness::process::Process;
use milena_harness::process::broker::{
    Broker, TOPIC, idempotent_options, now_ms, produce, produce_in_transaction, produce_request,
    software, transactional_options, until, write_abort_marker,
};
use milena_harness::process::cluster::Cluster;
use milena_harness::registry_client::{REGISTRY, call, call_as, register, schema};
use milena_harness::rest_client::{self, cluster_path, metric};
use milena_protocol::api::produce::ProduceRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::{BatchBuilder, BatchOptions, Compression};
use serde_json::{Value, json};

const HTTP: &str = "http.listeners=http://127.0.0.1:0";
const BY_ID: (&str, &str) = ("confluent.value.schema.validation", "true");
const FULL: (&str, &str) = ("milena.value.schema.validation", "full");
const NONE: ErrorCode = ErrorCode::NONE;
const INVALID: ErrorCode = ErrorCode::INVALID_RECORD;

fn start(configs: &[(&str, &str)], settings: &[&str]) -> Broker {
    let mut broker = Broker::start(&[&[REGISTRY], settings].concat());
    assert_eq!(broker.create("t", configs), NONE);
    assert_eq!(register(&broker.process, "t-value", 1), 1);
    broker
}

fn framed(id: u32, data: &[u8]) -> Vec<u8> {
    [&[0], &id.to_be_bytes()[..], data].concat()
}

/// Returns a value that matches each [`schema`].
fn value(id: u32) -> Vec<u8> {
    framed(id, &[2])
}

fn batch_with(options: BatchOptions, values: &[Vec<u8>]) -> Bytes {
    let mut builder = BatchBuilder::new(options);
    for value in values {
        builder.append(Timestamp(now_ms()), Some(b"key"), Some(value), &[]);
    }
    builder.build().unwrap()
}

fn batch(values: &[Vec<u8>]) -> Bytes {
    batch_with(BatchOptions::default(), values)
}

fn record(key: Option<&[u8]>, value: Option<&[u8]>, headers: &[(&str, Option<&[u8]>)]) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.append(Timestamp(now_ms()), key, value, headers);
    builder.build().unwrap()
}

fn register_text(node: &Process, subject: &str, kind: &str, text: &str) -> u32 {
    let body = json!({"schemaType": kind, "schema": text});
    let response = call_as("", node, &format!("POST /subjects/{subject}/versions"), &body);
    response["id"].as_u64().unwrap_or_else(|| panic!("{response}")) as u32
}

fn codecs() -> impl Iterator<Item = BatchOptions> {
    let codecs = (0..5).map(|id| Compression::from_id(id).unwrap());
    codecs.map(|compression| BatchOptions { compression, ..BatchOptions::default() })
}

#[test]
fn bad_records_are_reported_by_index_in_every_codec() {
    let mut broker = start(&[BY_ID], &["milena.record.validation=batch", HTTP]);
    assert_eq!(register(&broker.process, "other-value", 2), 2);
    for (options, next) in codecs().zip(0..) {
        let values = [value(1), b"private".to_vec(), value(1), value(2), value(99)];
        let rejected = broker.produce("t", batch_with(options, &values));
        assert_eq!(rejected.error_code, INVALID);
        let errors = rejected.record_errors.iter();
        let errors: Vec<_> =
            errors.map(|it| (it.batch_index, it.batch_index_error_message.as_deref())).collect();
        let no_id = Some("its value has no schema id; use a schema registry serializer");
        let other =
            Some("its value has a schema id that is not registered for the subject t-value");
        assert_eq!(errors, [(1, no_id), (3, other), (4, other)]);
        let undecodable = [value(1), framed(1, b"not Avro")];
        assert_eq!(broker.produce("t", batch_with(options, &undecodable)).base_offset.0, 2 * next);
    }
    assert_eq!(metric(&broker.process, "milena_schema_registry_rejected_batches_total"), 5.0);
}

#[test]
fn full_validation_decodes_small_and_large_records_in_every_codec() {
    let mut broker = start(&[FULL], &[]);
    call_as("", &broker.process, "PUT /config", &json!({"compatibility": "NONE"}));
    let text = register_text(&broker.process, "t-value", "JSON", r#"{"type":"string"}"#);
    let large =
        |end: &str| framed(text, format!("\"{}{end}", "private ".repeat(40_000)).as_bytes());
    for options in codecs() {
        let valid = [value(1), large("\""), value(1), framed(text, b"\"\"")];
        assert_eq!(broker.produce("t", batch_with(options, &valid)).error_code, NONE);
        let rejected =
            broker.produce("t", batch_with(options, &[value(1), large(""), framed(1, &[])]));
        let indexes: Vec<_> = rejected.record_errors.iter().map(|it| it.batch_index).collect();
        assert_eq!(indexes, [1, 2]);
        let message = rejected.error_message.unwrap();
        assert_contains(&message, &["Record 1", "does not match the schema 2"]);
        assert!(!message.contains("private"), "{message}");
    }
}

#[test]
fn a_compressed_record_beyond_the_limit_is_rejected() {
    let mut broker = start(&[BY_ID], &[]);
    let options = BatchOptions { compression: Compression::Zstd, ..BatchOptions::default() };
    let rejected = broker.produce("t", batch_with(options, &[framed(1, &vec![0; 32 << 20])]));
    assert_contains(&rejected.error_message.unwrap(), &["the limit of schema validation"]);
}

#[test]
fn keys_have_their_own_subject_and_null_passes() {
    let mut broker = start(&[BY_ID, ("milena.key.schema.validation", "id")], &[]);
    assert_eq!(register(&broker.process, "t-key", 2), 2);
    for (key, content, code) in [
        (Some(2), Some(1), NONE),
        (None, Some(1), NONE),
        (Some(2), None, NONE),
        (Some(1), None, INVALID),
        (Some(2), Some(2), INVALID),
    ] {
        let records = record(key.map(value).as_deref(), content.map(value).as_deref(), &[]);
        assert_eq!(broker.produce("t", records).error_code, code, "{key:?} {content:?}");
    }
}

#[test]
fn the_last_header_with_an_id_takes_precedence_over_the_prefix() {
    let mut broker = start(&[FULL], &[]);
    let version = call(&broker.process, "GET /subjects/t-value/versions/1");
    let guid = u128::from_str_radix(&version["guid"].as_str().unwrap().replace('-', ""), 16);
    let (known, unknown) = ([&[1], &guid.unwrap().to_be_bytes()[..]].concat(), vec![1; 17]);
    for (first, last, data, code) in
        [(&unknown, &known, vec![2], NONE), (&known, &unknown, value(1), INVALID)]
    {
        let headers = [first, last].map(|id| ("__value_schema_id", Some(id.as_slice())));
        assert_eq!(broker.produce("t", record(None, Some(&data), &headers)).error_code, code);
    }
}

#[test]
fn record_name_strategies_derive_the_subject_from_the_schema() {
    let mut broker = Broker::start(&[REGISTRY]);
    let schemas = [
        ("AVRO", "a.A", r#"{"type":"record","name":"A","namespace":"a","fields":[]}"#),
        ("PROTOBUF", "p.P", r#"syntax = "proto3"; package p; message O {} message P {}"#),
        ("JSON", "J", r#"{"title":"J"}"#),
    ];
    for (topic, class, prefix) in [("t", "TopicRecord", "t-"), ("r", "Record", "")] {
        let class = format!("io.confluent.kafka.serializers.subject.{class}NameStrategy");
        let strategy = ("confluent.value.subject.name.strategy", class.as_str());
        assert_eq!(broker.create(topic, &[BY_ID, strategy]), NONE);
        for (kind, name, text) in schemas {
            let id = register_text(&broker.process, &format!("{prefix}Not{name}"), kind, text);
            assert_eq!(broker.produce(topic, batch(&[value(id)])).error_code, INVALID, "{name}");
            register_text(&broker.process, &format!("{prefix}{name}"), kind, text);
            assert_eq!(broker.produce(topic, batch(&[value(id)])).error_code, NONE, "{name}");
        }
    }
}

#[test]
fn aliases_and_contexts_select_the_subject() {
    let mut broker = start(&[BY_ID, ("confluent.schema.validation.context.name", ".c")], &[]);
    assert_eq!(broker.produce("t", batch(&[value(1)])).error_code, INVALID);
    assert_eq!(register(&broker.process, ":.c:t-value", 2), 1);
    assert_eq!(register(&broker.process, ":.c:any-value", 3), 2);
    call_as("", &broker.process, "PUT /config/alias-value", &json!({"alias": ":.c:t-value"}));
    assert_eq!([broker.create("any", &[BY_ID]), broker.create("alias", &[BY_ID])], [NONE; 2]);
    let pinned = [BY_ID, ("confluent.schema.validation.context.name", ".")];
    assert_eq!(broker.create("pinned", &pinned), NONE);
    assert_eq!(register(&broker.process, "pinned-value", 1), 1);
    assert_eq!(register(&broker.process, ":.c:pinned-value", 4), 3);
    for (topic, id, code) in [
        ("t", 1, NONE),
        ("any", 2, INVALID),
        ("any", 1, INVALID),
        ("alias", 1, NONE),
        ("pinned", 1, NONE),
        ("pinned", 3, INVALID),
    ] {
        assert_eq!(broker.produce(topic, batch(&[value(id)])).error_code, code, "{topic} {id}");
    }
}

#[test]
fn the_retry_of_a_stored_batch_succeeds_after_its_schema_was_deleted() {
    let mut broker = start(&[BY_ID], &[]);
    let numbered = |sequence| batch_with(idempotent_options(9, 0, sequence), &[value(1)]);
    call(&broker.process, "DELETE /subjects/t-value");
    assert_eq!(broker.produce("t", numbered(0)).base_offset, Offset(0), "only soft-deleted");
    call(&broker.process, "DELETE /subjects/t-value?permanent=true");
    assert_eq!(call(&broker.process, "GET /subjects?deleted=true"), json!([]));
    assert_eq!(broker.produce("t", numbered(1)).error_code, INVALID);
    assert_eq!(broker.produce("t", numbered(0)).base_offset, Offset(0));
}

#[test]
fn producers_continue_after_a_rejection() {
    let mut broker = start(&[BY_ID], &["transaction.partition.verification.enable=false"]);
    let numbered = |sequence, id| batch_with(idempotent_options(8, 0, sequence), &[value(id)]);
    for (sequence, id, code) in [(0, 1, NONE), (1, 7, INVALID), (1, 1, NONE)] {
        assert_eq!(broker.produce("t", numbered(sequence, id)).error_code, code);
    }
    // librdkafka skips the sequence of the rejected batch.
    let mut connection = broker.process.connect();
    connection.ask(&software("librdkafka", "2.12.0"), 3);
    for (sequence, id, code) in [(0, 1, NONE), (1, 7, INVALID), (2, 1, NONE)] {
        let records = batch_with(transactional_options(9, 1, sequence), &[value(id)]);
        assert_eq!(produce_in_transaction(&mut connection, ("writer", "t"), records, 11), code);
        assert_eq!(write_abort_marker(&mut connection, "t", 9, 1), NONE);
    }
}

#[test]
fn appends_keep_their_order_while_a_node_without_the_listener_loads_foreign_schemas() {
    let mut broker = Broker::with_topic(&[FULL]);
    assert_eq!(broker.create("_schemas", &[("cleanup.policy", "compact")]), NONE);
    let key = br#"{"subject":"t-value","version":1,"magic":1,"keytype":"SCHEMA"}"#;
    let stored =
        json!({"subject": "t-value", "version": 1, "id": 5, "schema": schema(1)["schema"]});
    broker.produce("_schemas", record(Some(key), Some(stored.to_string().as_bytes()), &[]));
    let tombstone = produce_request("t", record(None, None, &[]), -1);
    let mut first = produce_request("t", batch(&[value(5)]), -1);
    first.topic_data.extend(tombstone.topic_data.clone());
    broker.connection.send(&first, 9);
    broker.connection.send(&tombstone, 9);
    let responses = [(); 2].map(|()| broker.connection.receive::<ProduceRequest>(9).responses);
    let offsets = responses.iter().flatten().map(|it| it.partition_responses[0].base_offset.0);
    assert_eq!(offsets.collect::<Vec<_>>(), [0, 1, 2]);
}

#[test]
fn a_batch_without_acks_is_stored_although_its_producer_has_disconnected() {
    let mut broker = start(&[BY_ID], &[]).restart(&[]);
    until("the topics have a leader", || broker.list("t", -1).error_code.is_none());
    broker.process.connect().send(&produce_request("t", batch(&[value(1)]), 0), 9);
    until("it is stored", || broker.list("t", -1).offset == Offset(1));
}

#[test]
fn a_schema_from_another_node_is_accepted_at_once_and_an_outage_is_retriable() {
    let mut cluster = Cluster::live(3, &[REGISTRY, "milena.schema.registry.replication.factor=1"]);
    assert_eq!(register(cluster.node(1).process(), "first", 1), 1);
    cluster.until_known("_schemas");
    let registry = cluster.leader("_schemas").id;
    let is_elsewhere = |topic: &String| {
        cluster.create(topic, 1, 1, &[BY_ID]);
        cluster.leader(topic).id != registry
    };
    let topic = (0..50).map(|number| format!("t{number}")).find(is_elsewhere).unwrap();
    let subject = format!("{topic}-value");
    assert_eq!(register(cluster.node(registry).process(), &subject, 1), 1);
    cluster.write(&topic, batch(&[value(1)]));
    let mut connection = cluster.leader(&topic).connect();
    let mut write = |id| produce(&mut connection, &topic, batch(&[value(id)]), -1).error_code;
    for id in 2..10_u32 {
        assert_eq!(register(cluster.node(registry).process(), &subject, id as usize), id);
        assert_eq!(write(id), NONE);
    }
    cluster.node(registry).kill();
    assert_eq!([write(1), write(99)], [NONE, ErrorCode::NOT_ENOUGH_REPLICAS]);
}

#[test]
fn rest_records_are_validated_on_the_leader_and_on_other_nodes() {
    let cluster = Cluster::live(2, &[REGISTRY, HTTP]);
    cluster.create("t", 1, 1, &[BY_ID, ("milena.conditional.append", "optional")]);
    assert_eq!(register(cluster.leader("t").process(), "t-value", 1), 1);
    cluster.write("t", batch(&[value(1)]));
    let [unknown, known] =
        ["AAAAAAkC", "AAAAAAEC"].map(|data| json!({"value": {"type": "BINARY", "data": data}}));
    for (node, next) in cluster.up().zip(1..) {
        let path = format!("{}/topics/t/records", cluster_path(node));
        let lines = rest_client::call(node, "POST", &path, &format!("{unknown}{known}")).lines();
        assert_contains(&lines[0].to_string(), &["not registered for the subject t-value"]);
        assert_eq!(lines[1]["offset"], Value::from(next), "{lines:?}");
        let condition = format!("If-Match: \"{}\"\r\n", next + 1);
        let rejected = rest_client::call_as(&condition, node, "POST", &path, &unknown.to_string());
        assert_contains(&rejected.body, &["not registered for the subject t-value"]);
    }
}

#[test]
fn validation_can_be_enabled_later_but_not_for_internal_or_dead_letter_topics() {
    let mut broker = Broker::with_topic(&[]);
    assert_eq!(broker.produce("t", batch(&[value(1)])).error_code, NONE);
    assert_eq!(broker.alter(TOPIC, "t", &[BY_ID]), NONE);
    until("it applies", || broker.produce("t", batch(&[value(1)])).error_code == INVALID);
    let dead_letters = ("errors.deadletterqueue.group.enable", "true");
    assert_eq!(broker.alter(TOPIC, "t", &[dead_letters]), ErrorCode::INVALID_CONFIG);
    assert_eq!(broker.create("_schemas", &[FULL]), ErrorCode::INVALID_CONFIG);
}
