//! The built-in schema registry on one node.

use milena_harness::command::{CommandLine, assert_contains, stdout};
use milena_harness::group_client::{NO_DELAY, init_producer, join_classic};
use milena_harness::process::broker::{
    keyed, keyed_with, now_ms, produce, produce_in_transaction, transactional_options, until,
};
use milena_harness::process::cluster::Cluster;
use milena_harness::process::{Process, failed_start};
use milena_harness::registry_client::{REGISTRY, call, register, schema, send_raw};
use milena_harness::rest_client::{Reply, Rest, http_get, metric};
use milena_protocol::api::leave_group::{LeaveGroupMember, LeaveGroupRequest};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::record::{BatchOptions, Compression};
use serde_json::{Value, json};

use crate::rest::fixture::produce_json;

/// Returns a batch with version 1 of a subject, with its key in Karapace's old form.
fn foreign_batch(options: BatchOptions, subject: &str, id: u32, schema: &Value) -> bytes::Bytes {
    let key = format!(r#"{{"subject":"{subject}","version":1,"magic":1,"keytype":"SCHEMA"}}"#);
    let value = json!({"subject": subject, "version": 1, "id": id, "schema": schema["schema"]});
    keyed_with(options, now_ms(), &[format!("{key}={value}")])
}

fn until_ids_are_recorded(node: &Process) {
    until("a checkpoint", || node.run("topic consume _schemas --exit").contains("highestIds"));
}

#[test]
fn schemas_and_the_highest_id_survive_a_kill() {
    let mut cluster = Cluster::alone(&[REGISTRY]);
    let node = cluster.node(1).process();
    assert_eq!(call(node, "GET /subjects"), json!([]));
    assert_eq!(call(node, "DELETE /subjects/a")["error_code"], 40401);
    assert!(!node.run("topic list").contains("_schemas"), "only a change creates the topic");
    assert_eq!([register(node, "a", 1), register(node, "b", 2)], [1, 2]);
    call(node, "DELETE /subjects/b");
    assert_eq!(call(node, "DELETE /subjects/b?permanent=true"), json!([1]));
    assert_contains(&node.run("topic describe _schemas"), &["compact", "flush.messages"]);
    cluster.node(1).restart();
    let node = cluster.node(1).process();
    assert_eq!(call(node, "GET /schemas/ids/1"), schema(1));
    assert_eq!(call(node, "GET /subjects?deleted=true"), json!(["a"]));
    assert_eq!(register(node, "b", 3), 4);
}

#[test]
fn the_console_decodes_records_with_a_registered_schema() {
    let rest = Rest::start_with(&[REGISTRY]);
    rest.create("people", 1);
    assert_eq!(register(&rest.process, "people-value", 7), 1);
    produce_json(&rest, "people", &json!({"value": {"type": "BINARY", "data": "AAAAAAFU"}}));
    assert_contains(&rest.page("/console/topics/people/records"), &["{&quot;f7&quot;:42}"]);
    assert_eq!(metric(&rest.process, "milena_schema_registry_versions"), 1.0);
}

#[test]
fn a_node_without_the_listener_runs_no_registry() {
    let rest = Rest::start();
    assert!(!http_get(&rest.process, "/metrics").body.contains("milena_schema_registry"));
}

#[test]
fn a_listener_that_other_machines_reach_needs_authentication() {
    let directory = tempfile::tempdir().unwrap();
    let open = "milena.schema.registry.listeners=http://0.0.0.0:0";
    let error = failed_start(directory.path(), &[open]);
    assert_contains(&error, &["milena.schema.registry.listeners", "http.allow.unauthenticated"]);
}

#[test]
fn web_pages_are_kept_out_and_every_error_has_the_usual_body() {
    let rest = Rest::start_with(&[REGISTRY, "milena.schema.registry.host.names=sr.example.com"]);
    let (json, body) = ("Content-Type: application/json\r\n", schema(1).to_string());
    let post = "POST /subjects/a/versions";
    for (host, headers, line, status) in [
        ("schema-registry:8081", json, post, 200),
        ("sr.kafka.svc.cluster.local", json, post, 200),
        ("sr.example.com", "", post, 200),
        ("other.example.com", json, post, 421),
        ("localhost", "Content-Type: text/plain\r\n", post, 415),
        ("localhost", "Origin: https://example.com\r\n", post, 415),
        ("localhost", "Accept: text/html\r\n", post, 406),
        ("localhost", json, "OPTIONS /subjects/a/versions", 405),
        ("localhost", json, "POST /healthz", 404),
    ] {
        let headers = format!("Host: {host}\r\n{headers}");
        let reply = Reply::read(send_raw(&rest.process, &headers, line, body.as_bytes()));
        let code = if status == 200 { Value::Null } else { json!(status) };
        assert_eq!((reply.status, &reply.json()["error_code"]), (status, &code), "{headers}");
    }
}

#[test]
fn the_topic_of_another_registry_is_taken_over_once_that_one_has_left_its_group() {
    let rest = Rest::start_with(&[REGISTRY, NO_DELAY]);
    let (node, mut other) = (&rest.process, rest.process.connect());
    let unprotected = "-c milena.deletion.protection=false -c cleanup.policy=delete";
    node.run(&format!("topic create _schemas --partitions 1 {unprotected}"));
    let spaced = json!({"schema": schema(1)["schema"].as_str().unwrap().replace(',', ", ")});
    let compressed = BatchOptions { compression: Compression::Gzip, ..BatchOptions::default() };
    let batch = foreign_batch(compressed, "a", 41, &spaced);
    assert_eq!(produce(&mut other, "_schemas", batch, -1).error_code, ErrorCode::NONE);
    join_classic(&mut other, "schema-registry", "other", ("_schemas", 1));
    assert_eq!(call(node, "GET /schemas/ids/41"), spaced);
    assert_eq!(register(node, "a", 1), 41);
    assert_contains(&register(node, "a", 2).to_string(), &["42205", "Another schema registry"]);
    node.until_prints("cluster health --json", "cleanup.policy=compact");
    let members =
        vec![LeaveGroupMember { group_instance_id: Some("other".into()), ..Default::default() }];
    let leave =
        LeaveGroupRequest { group_id: "schema-registry".into(), members, ..Default::default() };
    assert_eq!(other.ask(&leave, 4).error_code, ErrorCode::NONE);
    assert_eq!(register(node, "a", 2), 42);
}

#[test]
fn an_aborted_record_is_not_a_schema() {
    let rest = Rest::start_with(&[REGISTRY]);
    let (node, mut other) = (&rest.process, rest.process.connect());
    register(node, "a", 1);
    let (producer, epoch) = init_producer(&mut other, "t");
    let batch = foreign_batch(transactional_options(producer.0, epoch.0, 0), "b", 2, &schema(2));
    assert_eq!(produce_in_transaction(&mut other, ("t", "_schemas"), batch, 12), ErrorCode::NONE);
    assert_eq!(call(node, "GET /schemas/ids/1"), schema(1));
    init_producer(&mut other, "t");
    assert_eq!(register(node, "c", 3), 2);
    assert_eq!(call(node, "GET /subjects"), json!(["a", "c"]));
}

#[test]
fn a_schema_behind_damage_is_unavailable_but_not_denied() {
    let mut cluster = Cluster::alone(&[REGISTRY]);
    let node = cluster.node(1).process();
    (1..=3).for_each(|index| assert_eq!(register(node, "a", index), index));
    cluster.node(1).kill();
    let segment = cluster.node(1).directory().join("_schemas-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&segment).unwrap();
    let position = bytes.windows(6).position(|it| it == br#""id":2"#).unwrap();
    bytes[position] ^= 1;
    std::fs::write(&segment, bytes).unwrap();
    cluster.node(1).start();
    let node = cluster.node(1).process();
    assert_eq!(call(node, "GET /schemas/ids/3")["error_code"], 50002);
    node.until_prints("cluster health --json", "cannot read _schemas");
}

#[test]
fn a_trimmed_topic_fails_health_until_that_is_accepted_and_keeps_its_highest_id() {
    let mut cluster = Cluster::alone(&[REGISTRY]);
    let node = cluster.node(1).process();
    let unprotected = "-c milena.deletion.protection=false -c cleanup.policy=delete";
    node.run(&format!("topic create _schemas --partitions 1 {unprotected}"));
    let batch = foreign_batch(BatchOptions::default(), "a", 41, &schema(1));
    assert_eq!(produce(&mut node.connect(), "_schemas", batch, -1).error_code, ErrorCode::NONE);
    assert_eq!(call(node, "GET /schemas/ids/41"), schema(1));
    node.run("topic trim _schemas --all");
    until_ids_are_recorded(node);
    cluster.node(1).restart();
    let node = cluster.node(1).process();
    assert!(register(node, "a", 2).as_u64() > Some(41));
    assert_contains(&stdout(&node.output("cluster health")), &["NOT healthy", "before offset 1"]);
    let record = r#"{"keytype":"NOOP","subject":"__milena_start","magic":0}=1"#;
    produce(&mut node.connect(), "_schemas", keyed(&[record]), -1);
    until("health succeeds", || node.succeeds("cluster health"));
}

#[test]
fn a_topic_that_is_created_again_gets_the_highest_id_without_a_change() {
    let mut cluster = Cluster::alone(&[REGISTRY]);
    let node = cluster.node(1).process();
    register(node, "a", 1);
    node.run("topic alter _schemas --set milena.deletion.protection=false");
    node.run("topic delete _schemas");
    node.run("topic create _schemas --partitions 1");
    until_ids_are_recorded(node);
    assert_contains(&stdout(&node.output("cluster health")), &["NOT healthy", "has lost schemas"]);
    let batch = foreign_batch(BatchOptions::default(), "a", 1, &schema(1));
    produce(&mut node.connect(), "_schemas", batch, -1);
    until("the schemas are back", || node.succeeds("cluster health"));
    cluster.node(1).restart();
    assert!(register(cluster.node(1).process(), "a", 2).as_u64() > Some(1_000));
}

#[test]
fn a_deleted_topic_is_reported_and_its_ids_are_not_reused() {
    let rest = Rest::start_with(&[REGISTRY]);
    let node = &rest.process;
    register(node, "a", 1);
    node.run("topic alter _schemas --set milena.deletion.protection=false");
    node.run("topic delete _schemas");
    node.until_prints("cluster health --json", "_schemas was deleted");
    assert_eq!(call(node, "GET /schemas/ids/1")["error_code"], 40403);
    assert!(register(node, "a", 2).as_u64() > Some(1));
    node.until_prints("cluster health --json", "has lost schemas");
}
