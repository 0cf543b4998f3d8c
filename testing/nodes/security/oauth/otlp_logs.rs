//! How a broker exports its log and its audit log to an OpenTelemetry collector.

use std::net::TcpListener;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use milena_auth::sasl::plain;
use milena_harness::background::Background;
use milena_harness::process::broker::{BROKER_LOGGER, alter, create, until, until_some};
use milena_harness::process::{Connection, Process, add_serve_arguments};
use milena_harness::rest_client::metric;
use milena_harness::settings::{HTTP, PLAIN_USERS, SASL_LISTENERS};
use milena_protocol::api::metadata::MetadataRequest;
use milena_protocol::api::sasl_authenticate::SaslAuthenticateRequest;
use milena_protocol::error_code::ErrorCode;
use serde_json::{Value, json};

use crate::mock_server::{MockServer, accepting_collector, endpoint_setting, milena, response};
use crate::security::login::connect_sasl;

const AUDIT: &str = "milena.otlp.logs=audit";
const NODE: &str = "milena.otlp.logs=node";
const BOTH: &str = "milena.otlp.logs=node,audit";

/// Starts a node at a log level.
fn start_logging(
    mut command: Command,
    level: &str,
    settings: &[&str],
) -> (Background, tempfile::TempDir) {
    let directory = tempfile::tempdir().unwrap();
    add_serve_arguments(&mut command, directory.path(), settings);
    let mut node = Background::spawn(command.args(["--log-level", level]));
    node.until_started();
    (node, directory)
}

/// Stops a node in order, and returns its log.
fn stop(mut node: Background) -> String {
    node.signal("TERM");
    assert_eq!(node.exit_code(), Some(0));
    node.stderr()
}

/// The scopes that a collector has received for `Logs` or `Spans`.
fn scopes(collector: &MockServer, signal: &str) -> Vec<Value> {
    let mut scopes = Vec::new();
    for request in collector.requests() {
        let message: Value = serde_json::from_slice(&request.body).unwrap();
        let found = &message[format!("resource{signal}")][0][format!("scope{signal}")];
        scopes.extend(found.as_array().into_iter().flatten().cloned());
    }
    scopes
}

fn received(collector: &MockServer, signal: &str, list: &str) -> Vec<Value> {
    let scopes = scopes(collector, signal);
    scopes.iter().flat_map(|scope| scope[list].as_array().unwrap()).cloned().collect()
}

/// The log records that contain a text.
fn records_with(collector: &MockServer, text: &str) -> Vec<Value> {
    let mut records = received(collector, "Logs", "logRecords");
    records.retain(|record| record.to_string().contains(text));
    records
}

fn await_record(collector: &MockServer, text: &str) -> Value {
    until_some(text, || records_with(collector, text).pop())
}

fn attribute<'a>(record: &'a Value, key: &str) -> &'a Value {
    let mut attributes = record["attributes"].as_array().unwrap().iter();
    &attributes.find(|attribute| attribute["key"] == key).unwrap()["value"]["stringValue"]
}

fn node_id_of(connection: &mut Connection) -> String {
    connection.ask(&MetadataRequest::default(), 12).brokers[0].node_id.to_string()
}

fn dropped(broker: &Process, reason: &str) -> f64 {
    let labels = format!("{{log=\"audit\",reason=\"{reason}\"}}");
    metric(broker, &format!("milena_otlp_log_records_dropped_total{labels}"))
}

#[test]
fn no_variable_starts_the_export_of_logs() {
    let collector = accepting_collector();
    let mut command = milena();
    command.env("OTEL_EXPORTER_OTLP_ENDPOINT", collector.url(""));
    command.env("OTEL_EXPORTER_OTLP_LOGS_ENDPOINT", collector.url("/logs"));
    command.env("OTEL_LOGS_EXPORTER", "otlp");
    let (node, _directory) = start_logging(command, "info", &[]);
    collector.await_requests(1);
    assert!(stop(node).contains("milena.otlp.logs"));
    assert!(collector.requests().iter().all(|request| request.target() == "/v1/metrics"));
}

#[test]
fn the_log_is_exported_from_the_configuration_to_the_stop() {
    let collector = accepting_collector();
    let settings: [&str; 3] = [&endpoint_setting(&collector), NODE, "no.such.key=1"];
    let (node, _directory) = start_logging(milena(), "info", &settings);
    let log = stop(node);
    assert_eq!(await_record(&collector, "no.such.key")["severityText"], "WARN");
    let ready = await_record(&collector, "RECOVERY to RUNNING");
    assert!(log.contains(attribute(&ready, "cluster_id").as_str().unwrap()), "{log}");
}

#[test]
fn the_error_that_stops_a_node_is_exported() {
    let (collector, directory) = (accepting_collector(), tempfile::tempdir().unwrap());
    let silent_controller = TcpListener::bind("127.0.0.1:0").unwrap();
    let voters = format!("controller.quorum.voters=1@{}", silent_controller.local_addr().unwrap());
    let settings: [&str; 8] = [
        &endpoint_setting(&collector),
        NODE,
        &voters,
        "controller.listener.names=CONTROLLER",
        "process.roles=broker",
        "node.id=2",
        "cluster.id=AAAAAAAAAAAAAAAAAAAAQQ",
        "initial.broker.registration.timeout.ms=200",
    ];
    assert!(!Process::attempt(milena(), directory.path(), &settings).until_exit().success());
    assert_eq!(await_record(&collector, "cannot join the cluster")["severityText"], "FATAL");
}

#[test]
fn an_export_causes_no_further_records() {
    let collector = MockServer::start(None, |_, _| response(400, &[], "no thanks"));
    let (node, _directory) =
        start_logging(milena(), "debug", &[&endpoint_setting(&collector), NODE]);
    until("the failure is logged", || {
        let log = node.stderr();
        log.lines().any(|line| line.contains("/v1/logs") && line.contains("no thanks"))
    });
    assert!(stop(node).contains("hyper_util"));
    assert!(records_with(&collector, "no thanks").is_empty());
    let scopes = scopes(&collector, "Logs");
    let is_ours = |scope: &Value| scope["scope"]["name"].as_str().unwrap().starts_with("milena");
    assert!(!scopes.is_empty() && scopes.iter().all(is_ours));
}

/// The node runs at level `error`.
#[test]
fn audit_events_are_exported_at_any_level_with_their_trace_and_without_secrets() {
    let (collector, directory) = (accepting_collector(), tempfile::tempdir().unwrap());
    let settings: [&str; 8] = [
        &endpoint_setting(&collector),
        AUDIT,
        "milena.traces.sample.ratio=1",
        HTTP,
        "http.authentication=optional",
        SASL_LISTENERS,
        "sasl.enabled.mechanisms=PLAIN",
        PLAIN_USERS,
    ];
    let broker = Process::launch(milena(), directory.path(), &settings);
    assert_eq!(create(&mut broker.connect(), "orders", 1, &[]), ErrorCode::NONE);
    let event = await_record(&collector, "TOPIC:LITERAL:orders");
    assert_eq!(event["eventName"], "milena.audit.changed");
    assert_eq!(attribute(&event, "principal"), "User:ANONYMOUS");
    let span = until_some("the span arrives", || {
        received(&collector, "Spans", "spans").into_iter().find(|it| it["name"] == "CreateTopics")
    });
    assert_eq!((&event["traceId"], &event["spanId"]), (&span["traceId"], &span["spanId"]));

    let mut connection = connect_sasl(&broker, "PLAIN");
    let auth_bytes = plain::login("mallory", "hunter2").into();
    connection.send(&SaslAuthenticateRequest { auth_bytes }, 2);
    let failure = await_record(&collector, "milena.audit.authentication_failed");
    assert_eq!(attribute(&failure, "principal"), "User:mallory");
    assert!(records_with(&collector, "hunter2").is_empty());
    until("both are counted", || {
        metric(&broker, "milena_otlp_log_records_exported_total{log=\"audit\"}") == 2.0
    });
}

#[test]
fn an_audit_event_is_exported_once_and_only_with_the_audit_log() {
    for (logs, expected) in [(BOTH, 1), (NODE, 0)] {
        let (collector, directory) = (accepting_collector(), tempfile::tempdir().unwrap());
        let broker =
            Process::launch(milena(), directory.path(), &[&endpoint_setting(&collector), logs]);
        let mut connection = broker.connect();
        let node_id = node_id_of(&mut connection);
        let level = [("milena_broker", "INFO")];
        assert_eq!(alter(&mut connection, BROKER_LOGGER, &node_id, &level), ErrorCode::NONE);
        assert_eq!(create(&mut connection, "orders", 1, &[]), ErrorCode::NONE);
        assert!(broker.stop().success());
        assert_eq!(records_with(&collector, "TOPIC:LITERAL:orders").len(), expected, "{logs}");
    }
}

#[test]
fn rejected_records_are_counted() {
    let is_partial = Arc::new(AtomicBool::new(false));
    let responds_partially = is_partial.clone();
    let collector = MockServer::start(None, move |_, _| {
        let partial = json!({ "partialSuccess": { "rejectedLogRecords": "1" } });
        let status = if responds_partially.load(Ordering::SeqCst) { 200 } else { 400 };
        response(status, &[], partial.to_string())
    });
    let directory = tempfile::tempdir().unwrap();
    let settings: [&str; 3] = [&endpoint_setting(&collector), AUDIT, HTTP];
    let broker = Process::launch(milena(), directory.path(), &settings);
    for (topic, expected) in [("failed", 1.0), ("partial", 2.0)] {
        assert_eq!(create(&mut broker.connect(), topic, 1, &[]), ErrorCode::NONE);
        until(topic, || dropped(&broker, "export_failed") == expected);
        is_partial.store(true, Ordering::SeqCst);
    }
    assert_eq!(dropped(&broker, "queue_full"), 0.0);
}

#[test]
fn neither_requests_nor_a_stop_wait_for_a_collector_that_hangs() {
    let collector = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("milena.otlp.endpoint=http://{}", collector.local_addr().unwrap());
    let (mut command, directory) = (milena(), tempfile::tempdir().unwrap());
    command.env("OTEL_EXPORTER_OTLP_TIMEOUT", "0");
    let broker = Process::launch(command, directory.path(), &[&endpoint, AUDIT, HTTP]);
    let mut connection = broker.connect();
    let node_id = node_id_of(&mut connection);
    until("the queue overflows", || {
        let changes = [("root", "ERROR"); 1_000];
        assert_eq!(alter(&mut connection, BROKER_LOGGER, &node_id, &changes), ErrorCode::NONE);
        dropped(&broker, "queue_full") > 0.0
    });
    assert!(broker.stop().success());
}
