//! What an OpenTelemetry collector receives from a broker.

use milena_harness::process::broker::{Broker, produce_request, until_some};
use milena_harness::process::cluster::topic;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Timestamp;
use milena_protocol::record::{BatchBuilder, BatchOptions};
use serde_json::Value;

use crate::mock_server::{MockServer, accepting_collector, endpoint_setting};

fn messages_to(collector: &MockServer, path: &str) -> Vec<Value> {
    let mut requests = collector.requests();
    requests.retain(|it| it.method() == "POST" && it.target() == path);
    requests.iter().map(|it| serde_json::from_slice(&it.body).unwrap()).collect()
}

/// Waits for a span with this name, and returns all spans.
fn spans_until(collector: &MockServer, name: &str) -> Vec<Value> {
    until_some(name, || {
        let mut spans: Vec<Value> = Vec::new();
        for message in messages_to(collector, "/v1/traces") {
            let new = &message["resourceSpans"][0]["scopeSpans"][0]["spans"];
            spans.extend(new.as_array().unwrap().iter().cloned());
        }
        spans.iter().any(|span| span["name"] == name).then_some(spans)
    })
}

/// Returns the names of a span's stages.
fn stages<'a>(spans: &'a [Value], name: &str) -> Vec<&'a str> {
    let whole = spans.iter().find(|span| span["name"] == name).unwrap();
    let parts = spans.iter().filter(|span| span["parentSpanId"] == whole["spanId"]);
    parts.map(|span| span["name"].as_str().unwrap()).collect()
}

/// The stages show where a slow request spent its time.
#[test]
fn the_spans_of_requests_have_their_stages() {
    let collector = accepting_collector();
    let mut broker =
        Broker::start(&[&endpoint_setting(&collector), "milena.traces.sample.ratio=1"]);
    assert_eq!(broker.create("orders", &[]), ErrorCode::NONE);
    broker.fetch("orders", 0);
    let spans = spans_until(&collector, "Fetch");
    let decided = ["decide", "commit and take effect", "send the answer"];
    assert_eq!(stages(&spans, "CreateTopics"), decided);
    let fetched = stages(&spans, "Fetch");
    assert_eq!(
        (fetched[0], fetched[fetched.len() - 1]),
        ("find the partitions", "send the answer")
    );
}

/// The broker appears in its clients' traces and in dashboards fed by OTLP.
#[test]
fn a_collector_gets_metrics_and_the_spans_of_a_producers_trace() {
    let collector = accepting_collector();
    let mut broker = Broker::start(&[&endpoint_setting(&collector)]);
    let metrics =
        until_some("metrics", || messages_to(&collector, "/v1/metrics").pop()).to_string();
    assert!(metrics.contains("kafka_server_replicamanager_leadercount"), "{metrics}");
    assert!(!metrics.contains("null"), "a collector refuses the whole message: {metrics}");

    assert_eq!(broker.create("orders", &[]), ErrorCode::NONE);
    let (trace, span) = ("4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7");
    let header = format!("00-{trace}-{span}-01");
    let mut builder = BatchBuilder::new(BatchOptions::default());
    let headers = [("traceparent", Some(header.as_bytes()))];
    builder.append(Timestamp(1), None, Some(b"value"), &headers);
    // The newest version names the topic by its id.
    let mut request = produce_request("", builder.build().unwrap(), -1);
    request.topic_data[0].topic_id = topic(&mut broker.connection, "orders").topic_id;
    let response = broker.connection.ask(&request, 13).responses.remove(0);
    assert_eq!(response.partition_responses[0].error_code, ErrorCode::NONE);
    let records = broker.fetch("orders", 0).records;
    assert!(records.is_some_and(|records| !records.0.is_empty()));
    let spans = spans_until(&collector, "deliver orders");
    for name in ["publish orders", "deliver orders"] {
        let found = spans.iter().find(|found| found["name"] == name).unwrap();
        assert_eq!((&found["traceId"], &found["parentSpanId"]), (&trace.into(), &span.into()));
    }
    assert_eq!(stages(&spans, "publish orders"), ["append", "send the answer"]);
    assert!(spans.iter().all(|one| one["traceId"] == trace), "only this trace is recorded");
}
