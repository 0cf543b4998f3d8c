//! Records from real clients: `records.jsonl` holds what the serializers of confluent-kafka 2.16
//! wrote, and the topic `_schemas` as Karapace 3.15 wrote it. Karapace assigns no GUIDs and does
//! not support references in Avro, so the schemas with ids 5001, 5002 and from 20001 on are written
//! as Confluent's registry does.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use milena_schemas::decoder::{Decoded, Decoder, Encoded};
use milena_schemas::lookup::{Lookup, SchemaQuery};
use milena_schemas::payload::VALUE_HEADER;
use milena_schemas::registry::{LookupCache, Registry};
use milena_schemas::remote::{RegistryApi, RemoteRegistry};
use milena_schemas::topic::{LogPart, SchemaLog, TOPIC, TopicRegistry};
use milena_seeds::{Rng, quick_or_long};
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
struct Line {
    topic: String,
    key: Value,
    value: Value,
    #[serde(default)]
    headers: BTreeMap<String, String>,
}

fn lines() -> Vec<Line> {
    let lines = include_str!("records.jsonl").lines();
    lines.map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn bytes(base64: &Value) -> Vec<u8> {
    BASE64.decode(base64.as_str().unwrap()).unwrap()
}

/// The topic `_schemas` in memory.
struct Log(Vec<(Vec<u8>, Option<Vec<u8>>)>);

impl SchemaLog for Log {
    type Error = Infallible;

    async fn offsets(&mut self) -> Result<Range<i64>, Infallible> {
        Ok(0..self.0.len() as i64)
    }

    async fn read(&mut self, from: i64, is_single: bool) -> Result<LogPart, Infallible> {
        let count = if is_single { 1 } else { 2 };
        let records = self.0.iter().zip(0..).skip(from as usize).take(count);
        let records: Vec<_> =
            records.map(|((key, value), at)| (at, key.clone(), value.clone())).collect();
        let next_offset = from + records.len() as i64;
        Ok(LogPart { records, next_offset })
    }
}

async fn decode_with(
    encoded: Encoded<'_>,
    find: impl AsyncFnOnce(&SchemaQuery) -> Lookup,
) -> String {
    let mut decoder = Decoder::default();
    if let Decoded::Unready(query) = decoder.decode(encoded, 10_000) {
        let lookup = find(&query).await;
        decoder.insert(query, lookup);
    }
    match decoder.decode(encoded, 10_000) {
        Decoded::Plain => "plain".to_owned(),
        Decoded::DecodeFailure(reason) => reason,
        Decoded::Json(version, json) => {
            format!("{} {} {} {json}", version.subject, version.version, version.kind.name())
        }
        Decoded::Unready(query) => panic!("{query:?} was inserted"),
    }
}

/// Also checks that a replay of an undamaged log gives the same result.
async fn decode(registry: &TopicRegistry, log: &mut Log, encoded: Encoded<'_>) -> String {
    let decoded = decode_with(encoded, async |query| {
        registry.catch_up(log).await.unwrap();
        registry.find(query, log).await.unwrap()
    })
    .await;
    let (mut replayed, cache) = (Registry::default(), LookupCache::default());
    for ((key, value), offset) in log.0.iter().zip(0..) {
        replayed.replay(offset, key, value.as_deref());
    }
    if replayed.damaged_offsets().next().is_none() {
        let find = async |query: &SchemaQuery| replayed.find_for_record(query, &cache);
        assert_eq!(decode_with(encoded, find).await, decoded);
    }
    decoded
}

fn log() -> Log {
    let schemas = lines().into_iter().filter(|line| line.topic == TOPIC);
    Log(schemas.map(|line| (json(&line.key), Some(json(&line.value)))).collect())
}

fn json(value: &Value) -> Vec<u8> {
    value.to_string().into_bytes()
}

#[tokio::test]
async fn records_of_real_clients_are_decoded() {
    let (mut log, registry) = (log(), TopicRegistry::default());
    let mut displayed = Vec::new();
    for line in lines().iter().filter(|line| line.topic != TOPIC) {
        let header = line.headers.get(VALUE_HEADER).map(|value| BASE64.decode(value).unwrap());
        let (key, value) = (bytes(&line.key), bytes(&line.value));
        let key = Encoded { topic: &line.topic, is_key: true, header: None, bytes: &key };
        let value = Encoded { is_key: false, header: header.as_deref(), bytes: &value, ..key };
        displayed.push(decode(&registry, &mut log, key).await);
        displayed.push(decode(&registry, &mut log, value).await);
    }
    let customer = |id: i32, email: &str| {
        [
            format!(r#"customers-key 1 Avro {{"id":{id}}}"#),
            format!(
                "customers-value 1 Avro {{\"id\":{id},\"born\":\"1990-02-28\",\
                 \"seen\":\"2026-05-04T13:30:0{id}Z\",\"credit\":\"-12.34\",\
                 \"token\":\"00000000-0000-0000-0000-00000000000{id}\",\"email\":{email},\
                 \"tags\":[\"new\",\"<b>\"],\"scores\":{{\"a\":1.5}},\
                 \"address\":{{\"city\":\"Köln\"}}}}"
            ),
        ]
    };
    let mut expected =
        ["plain", r#"clicks-value 1 JSON Schema {"page":"/home"}"#].map(str::to_owned).to_vec();
    expected.extend(customer(0, "null"));
    expected.extend(customer(1, "\"a1@example.org\""));
    expected.extend(customer(2, "\"a2@example.org\""));
    expected.extend(
        [
            "plain",
            "It does not match version 1 of customers-key: it is truncated, in \"id\".",
            "plain",
            "Its schema 256 is not in the topic _schemas.",
            "plain",
            "orders-value 1 Protobuf {\"id\":7,\"items\":[{\"sku\":\"A7\",\"count\":2}],\
             \"labels\":{\"a\":\"b\"},\"at\":\"2026-05-04T13:30:00Z\",\
             \"total\":{\"currency\":\"EUR\",\"cents\":1250},\"status\":\"PAID\",\"cash\":true}",
            "plain",
            r#"orders-value 1 Protobuf {"sku":"A7","count":2}"#,
            "plain",
            r#"orders2-value 1 Protobuf {"sku":"A7","count":2}"#,
            "plain",
            r#"people-value 1 Avro {"name":"Ada"}"#,
        ]
        .map(str::to_owned),
    );
    assert_eq!(displayed, expected);
}

#[tokio::test]
async fn the_json_of_real_records_is_encoded_to_the_same_bytes() {
    let (mut log, registry, mut count) = (log(), TopicRegistry::default(), 0);
    registry.catch_up(&mut log).await.unwrap();
    for line in lines().iter().filter(|line| line.topic != TOPIC) {
        let header = line.headers.get(VALUE_HEADER).map(|value| BASE64.decode(value).unwrap());
        let (header, stored) = (header.as_deref(), bytes(&line.value));
        let value = Encoded { topic: &line.topic, is_key: false, header, bytes: &stored };
        let mut decoder = Decoder::default();
        if let Decoded::Unready(query) = decoder.decode(value, 10_000) {
            let lookup = registry.find(&query, &mut log).await.unwrap();
            decoder.insert(query, lookup);
        }
        let Decoded::Json(_, json) = decoder.decode(value, 10_000) else { continue };
        let prefix = &stored[..decoder.encode(value, &json).unwrap().prefix_bytes];
        let encoded = decoder.encode(Encoded { bytes: prefix, ..value }, &json).unwrap();
        assert_eq!(encoded.bytes, stored, "{json}");
        count += 1;
    }
    assert_eq!(count, 8);
}

/// Deleted and newly registered schemas are found, and a self-referencing schema does not loop
/// forever.
#[tokio::test]
async fn the_registry_follows_its_topic() {
    let schema = |subject: &str, id: i32, references: &str, schema: &str| {
        let key = format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":1,"magic":1}}"#);
        let value = format!(
            r#"{{"subject":"{subject}","version":1,"id":{id},"references":[{references}],
                "schema":"{schema}","deleted":false}}"#
        );
        (key.into_bytes(), Some(value.into_bytes()))
    };
    let mut log = Log(vec![
        (b"{\"keytype\":\"NOOP\",\"magic\":0}".to_vec(), None),
        (br#"{"keytype":"CONFIG","subject":null,"magic":0}"#.to_vec(), Some(b"{}".to_vec())),
        schema("t-value", 1, "", "int"),
        schema("other", 1, "", "int"),
        schema("loop", 2, r#"{"name":"l","subject":"loop","version":1}"#, "int"),
        schema("lost", 3, r#"{"name":"l","subject":"gone","version":1}"#, "int"),
    ]);
    let registry = TopicRegistry::default();
    let value = |bytes| Encoded { topic: "t", is_key: false, header: None, bytes };
    let decoded = decode(&registry, &mut log, value(&[0, 0, 0, 0, 1, 2])).await;
    assert_eq!(decoded, "t-value 1 Avro 1");
    assert_eq!(decode(&registry, &mut log, value(&[0, 0, 0, 0, 2, 2])).await, "loop 1 Avro 1");
    let reported = decode(&registry, &mut log, value(&[0, 0, 0, 0, 3, 2])).await;
    let reason = "it refers to version 1 of \"gone\", which does not exist";
    assert_eq!(reported, format!("Its schema, version 1 of lost, cannot be read: {reason}."));
    log.0.extend([
        schema("late", 4, "", "string"),
        (
            br#"{"keytype":"DELETE_SUBJECT","subject":"t-value","magic":0}"#.to_vec(),
            Some(br#"{"subject":"t-value","version":1}"#.to_vec()),
        ),
        (br#"{"keytype":"SCHEMA","subject":"other","version":1,"magic":1}"#.to_vec(), None),
    ]);
    assert_eq!(decode(&registry, &mut log, value(&[0, 0, 0, 0, 4, 0])).await, "late 1 Avro \"\"");
    let decoded = decode(&registry, &mut log, value(&[0, 0, 0, 0, 1, 2])).await;
    assert_eq!(decoded, "t-value 1 Avro 1", "records need deleted schemas");
}

/// Returns a record of `_schemas` for an Avro record with one field. With a reference, the field
/// has the type of that subject, and otherwise it is an int.
fn register(
    subject: &str,
    id: u32,
    field: &str,
    reference: Option<&str>,
) -> (Vec<u8>, Option<Vec<u8>>) {
    let key = json!({"keytype": "SCHEMA", "subject": subject, "version": 1});
    (json(&key), Some(json(&stored(id, field, reference))))
}

fn stored(id: u32, field: &str, reference: Option<&str>) -> Value {
    let (name, kind) = if reference.is_some() { ("Outer", "Inner") } else { ("Inner", "int") };
    let schema = json!({"type": "record", "name": name, "fields": [{"name": field, "type": kind}]});
    let references = reference.map(|it| json!([{"name": "Inner", "subject": it, "version": 1}]));
    json!({"id": id, "schema": schema.to_string(), "references": references})
}

/// The number 42 with the schema id 1, as a value of the topic `t`.
const VALUE: Encoded<'_> =
    Encoded { topic: "t", is_key: false, header: None, bytes: &[0, 0, 0, 0, 1, 84] };

#[tokio::test]
async fn a_cached_schema_follows_changes_of_its_id_and_its_references() {
    let (mut log, registry) = (Log(Vec::new()), TopicRegistry::default());
    for (record, expected) in [
        (register("t-value", 1, "price", None), r#"{"price":42}"#),
        (register("t-value", 1, "a", Some("inner")), "which does not exist."),
        (register("inner", 2, "b", None), r#"{"a":{"b":42}}"#),
        (register("inner", 3, "c", None), r#"{"a":{"c":42}}"#),
    ] {
        log.0.push(record);
        let decoded = decode(&registry, &mut log, VALUE).await;
        assert!(decoded.ends_with(expected), "{decoded}");
    }
    let mut truncated = Log(vec![register("t-value", 1, "age", None)]);
    assert_eq!(decode(&registry, &mut truncated, VALUE).await, r#"t-value 1 Avro {"age":42}"#);
}

#[tokio::test]
async fn a_damaged_topic_is_not_reported_as_a_missing_schema() {
    let cut = |subject: &str| (register(subject, 1, "age", None).0, Some(b"{\"id\":".to_vec()));
    for records in [
        vec![register("other", 2, "a", None), cut("t-value")],
        vec![register("other", 2, "a", None), (vec![0xff], Some(vec![0xff]))],
        vec![register("t-value", 1, "a", Some("inner")), cut("inner")],
        vec![register("other", 1, "wrong", None), cut(":.x:t-value")],
    ] {
        let decoded = decode(&TopicRegistry::default(), &mut Log(records), VALUE).await;
        assert!(decoded.ends_with("damaged: its record at offset 1 is not valid."), "{decoded}");
    }
}

#[tokio::test]
async fn a_later_record_replaces_a_damaged_one() {
    let key = register("t-value", 1, "age", None).0;
    let mut log = Log(vec![(key.clone(), Some(vec![0xff])), (key, None)]);
    let decoded = decode(&TopicRegistry::default(), &mut log, VALUE).await;
    assert_eq!(decoded, "Its schema 1 is not in the topic _schemas.");
}

#[tokio::test]
async fn a_number_that_contains_the_id_of_another_topics_schema_is_plain() {
    let mut log = Log(vec![register("other-value", 1, "age", None)]);
    let encoded = Encoded { bytes: &20_000_000_u64.to_be_bytes(), ..VALUE };
    assert_eq!(decode(&TopicRegistry::default(), &mut log, encoded).await, "plain");
}

#[tokio::test]
async fn unexpected_metadata_does_not_hide_a_schema() {
    let mut value = stored(1, "age", None);
    value["metadata"] = json!({"tags": null, "properties": {"owner": "billing"}});
    value["ruleSet"] = json!({"migrationRules": null});
    let mut log = Log(vec![(register("t-value", 1, "age", None).0, Some(json(&value)))]);
    let decoded = decode(&TopicRegistry::default(), &mut log, VALUE).await;
    assert_eq!(decoded, r#"t-value 1 Avro {"age":42}"#);
}

#[tokio::test]
async fn ids_and_references_belong_to_a_context() {
    let mut log = Log(vec![
        register("inner", 1, "wrong", None),
        register(":.x:inner", 2, "right", None),
        register(":.x:t-value", 1, "a", Some("inner")),
    ]);
    let registry = TopicRegistry::default();
    let decoded = decode(&registry, &mut log, VALUE).await;
    assert_eq!(decoded, r#":.x:t-value 1 Avro {"a":{"right":42}}"#);
    log.0.push(register(":.y:t-value", 1, "b", None));
    let decoded = decode(&registry, &mut log, VALUE).await;
    assert!(decoded.starts_with("Its schema 1 is ambiguous"), "{decoded}");
}

#[tokio::test]
async fn json_with_line_breaks_keeps_its_numbers_and_order() {
    let key = json!({"keytype": "SCHEMA", "subject": "s", "version": 1});
    let value = json!({"id": 1, "schemaType": "JSON", "schema": "{}"});
    let mut log = Log(vec![(json(&key), Some(json(&value)))]);
    let bytes = b"\0\0\0\0\x01{\"b\":1.10,\r\n  \"a\":123456789012345678901234567890}";
    let decoded = decode(&TopicRegistry::default(), &mut log, Encoded { bytes, ..VALUE }).await;
    assert_eq!(decoded, r#"s 1 JSON Schema {"b":1.10,"a":123456789012345678901234567890}"#);
}

/// A registry's responses by path, and the number of requests.
#[derive(Default)]
struct Api(BTreeMap<&'static str, Value>, AtomicUsize);

impl RegistryApi for Api {
    async fn get(&self, path: &str) -> Result<Option<Vec<u8>>, String> {
        self.1.fetch_add(1, Ordering::Relaxed);
        Ok(self.0.get(path).map(json))
    }
}

#[tokio::test]
async fn a_remote_schema_has_its_context_and_expires() {
    const INNER: &str = "subjects/%3A.x%3Aa%2Fb/versions/1?deleted=true";
    let versions = json!([{"subject": ":.x:t-value", "version": 3}]);
    let mut api = Api::default();
    api.0.insert("schemas/ids/1?subject=t-value&deleted=true", stored(1, "a", Some("a/b")));
    api.0.insert("schemas/ids/1/versions?subject=t-value&deleted=true", versions);
    let (registry, start) = (RemoteRegistry::default(), Instant::now());
    for (seconds, field, expected) in [(0, "old", "old"), (1, "new", "old"), (6, "new", "new")] {
        api.0.insert(INNER, stored(2, field, None));
        let now = start + Duration::from_secs(seconds);
        let decoded = decode_with(VALUE, async |it| registry.find(it, &api, now).await.unwrap());
        assert_eq!(decoded.await, format!(r#":.x:t-value 3 Avro {{"a":{{"{expected}":42}}}}"#));
    }
}

#[tokio::test]
async fn records_of_another_format_do_not_flood_a_remote_registry() {
    let (api, registry, now) = (Api::default(), RemoteRegistry::default(), Instant::now());
    for number in 0..1_000_u64 {
        let encoded = Encoded { bytes: &(number << 24).to_be_bytes(), ..VALUE };
        let decoded = decode_with(encoded, async |it| registry.find(it, &api, now).await.unwrap());
        assert_eq!(decoded.await, "plain");
    }
    assert_eq!(api.1.into_inner(), 100);
}

/// A seeded mutator that corrupts texts or bytes.
struct Damage(Rng);

impl Damage {
    fn next(&mut self, below: usize) -> usize {
        self.0.index(below)
    }

    /// Replaces, removes or repeats a part.
    fn apply(&mut self, bytes: &mut Vec<u8>) {
        for _ in 0..=self.next(3) {
            let from = self.next(bytes.len());
            let to = (from + self.next(12)).min(bytes.len());
            match self.next(3) {
                0 => bytes[from..to].iter_mut().for_each(|byte| *byte = self.next(256) as u8),
                1 => drop(bytes.drain(from..to)),
                _ => {
                    let part = bytes[from..to].repeat(1 + self.next(4));
                    bytes.splice(from..from, part);
                }
            }
        }
    }
}

/// No malformed schema or record may crash the broker.
#[tokio::test]
async fn damaged_schemas_and_records_do_no_harm() {
    let mut damage = Damage(Rng::new(7));
    let (rounds, mut decoded) = (quick_or_long(100, 400), 0);
    for round in 0..rounds {
        let (mut log, registry) = (Log(Vec::new()), TopicRegistry::default());
        for mut line in lines() {
            if line.topic == TOPIC {
                if round % 2 == 0
                    && let Some(Value::String(schema)) = line.value.get_mut("schema")
                {
                    let mut bytes = std::mem::take(schema).into_bytes();
                    damage.apply(&mut bytes);
                    *schema = String::from_utf8_lossy(&bytes).into_owned();
                }
                log.0.push((json(&line.key), Some(json(&line.value))));
                continue;
            }
            let mut value = bytes(&line.value);
            if round % 2 == 1 {
                // Mostly keep a valid id, so that the schema is used.
                let mut data = value.split_off(value.len().min(5));
                damage.apply(&mut data);
                value.extend(data);
            }
            let encoded =
                Encoded { topic: &line.topic, is_key: false, header: None, bytes: &value };
            let displayed = decode(&registry, &mut log, encoded).await;
            decoded += usize::from(displayed.contains(" 1 "));
        }
    }
    assert!(decoded > rounds, "hardly any of them was decoded: {decoded}");
}
