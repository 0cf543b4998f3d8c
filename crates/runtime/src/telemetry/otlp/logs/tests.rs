use std::sync::Arc;
use std::time::Instant;

use milena_cluster::configs::Secret;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tracing_subscriber::Registry;
use tracing_subscriber::layer::SubscriberExt as _;

use super::export::{LogExport, MAX_BATCH_RECORDS, MAX_QUEUED_BYTES, Priority, RESERVED_BYTES};
use super::lines::{AUDIT_LOGGER, ExportLayer};
use super::record::{LogRecord, MAX_TEXT_BYTES, export_request};
use crate::telemetry::levels::LogLevel;
use crate::telemetry::otlp::settings::{OtlpSettings, parse_endpoint};
use crate::telemetry::otlp::span::{OpenSpan, SpanKind};
use crate::telemetry::otlp::stages;
use crate::telemetry::otlp::trace_parent::SpanId;

const LOGGER: &str = "milena_broker::node";

/// An export that is never started.
fn idle_export() -> Arc<LogExport> {
    let endpoint = parse_endpoint("http://collector.invalid").unwrap();
    let settings = OtlpSettings::read(Some(&endpoint), None, &["node".to_owned()], &|_| None);
    settings.unwrap().logs.node.clone().unwrap()
}

fn log_to(export: &Arc<LogExport>, log: impl FnOnce()) {
    let layer = ExportLayer::default();
    layer.export_to(export.clone());
    tracing::subscriber::with_default(Registry::default().with(layer), log);
}

/// The `scopeLogs` of what `log` logs.
fn exported_scopes(log: impl FnOnce()) -> Value {
    let export = idle_export();
    log_to(&export, log);
    export_request(&json!({}), &export.take_batch())["resourceLogs"][0]["scopeLogs"].take()
}

fn record_of(body_bytes: usize) -> LogRecord {
    let mut record = LogRecord::new(LogLevel::Info, LOGGER);
    record.set_body("x".repeat(body_bytes));
    record
}

#[test]
fn a_line_keeps_its_level_and_the_types_of_its_fields() {
    let scopes = exported_scopes(|| {
        tracing::warn!(
            target: LOGGER, text = "a", flag = true, id = -1, took_ms = 7_u128, huge = u64::MAX,
            ratio = 0.5, invalid = f64::NAN, twice = 1, twice = 2, "node {} is slow", 3
        );
    });
    assert_eq!(scopes[0]["scope"]["name"], LOGGER);
    let record = &scopes[0]["logRecords"][0];
    let time = &record["timeUnixNano"];
    assert!(time.as_str().unwrap().parse::<u64>().unwrap() > 0);
    let expected = json!({
        "timeUnixNano": time, "observedTimeUnixNano": time,
        "severityNumber": 13, "severityText": "WARN",
        "body": { "stringValue": "node 3 is slow" },
        "attributes": [
            { "key": "text", "value": { "stringValue": "a" } },
            { "key": "flag", "value": { "boolValue": true } },
            { "key": "id", "value": { "intValue": "-1" } },
            { "key": "took_ms", "value": { "intValue": "7" } },
            { "key": "huge", "value": { "stringValue": "18446744073709551615" } },
            { "key": "ratio", "value": { "doubleValue": 0.5 } },
            { "key": "invalid", "value": { "stringValue": "NaN" } },
            { "key": "twice", "value": { "intValue": "2" } },
        ],
    });
    assert_eq!(*record, expected);
}

#[test]
fn a_line_of_a_traced_request_names_its_span() {
    let (queue, mut spans) = mpsc::channel(1);
    let parent = Some(SpanId { trace: 7, span: 9 });
    let span = OpenSpan::begin("a".to_owned(), SpanKind::Server, parent, Instant::now(), queue);
    let scopes = exported_scopes(|| {
        stages::run(Some(&span), || tracing::info!(target: LOGGER, "inside"));
    });
    drop(span);
    let (record, span) = (&scopes[0]["logRecords"][0], spans.try_recv().unwrap().to_messages());
    assert_eq!(record["traceId"], format!("{:032x}", 7));
    assert_eq!((&record["spanId"], &record["flags"]), (&span[0]["spanId"], &json!(1)));
}

#[test]
fn secrets_are_masked() {
    let password = Secret::new("hunter2");
    let scopes = exported_scopes(|| tracing::info!(target: LOGGER, ?password, "{password:?}"));
    let text = scopes.to_string();
    assert!(text.contains("password") && !text.contains("hunter2"), "{text}");
}

#[test]
fn lines_of_the_export_of_libraries_and_of_audit_events_are_left_out() {
    let scopes = exported_scopes(|| {
        warn!("an export failed");
        tracing::debug!(target: "hyper_util::client::legacy::pool", "reuse idle connection");
        tracing::info!(target: AUDIT_LOGGER, "denied");
        tracing::debug!(target: AUDIT_LOGGER, "allowed");
        tracing::info!(target: "milena_http::server", "listening");
    });
    let scopes = scopes.as_array().unwrap().iter();
    let records = scopes.flat_map(|scope| scope["logRecords"].as_array().unwrap());
    let bodies: Vec<&Value> = records.map(|record| &record["body"]["stringValue"]).collect();
    assert_eq!(bodies, ["allowed", "listening"]);
}

#[test]
fn long_texts_are_truncated_between_characters() {
    let long = "€".repeat(MAX_TEXT_BYTES);
    let scopes = exported_scopes(|| tracing::info!(target: LOGGER, %long, "{long}"));
    let record = &scopes[0]["logRecords"][0];
    let expected = json!({ "stringValue": "€".repeat(MAX_TEXT_BYTES / 3) + "…" });
    assert!(record["body"] == expected && record["attributes"][0]["value"] == expected);
}

#[test]
fn a_flood_is_counted_and_leaves_capacity_for_warnings() {
    let export = idle_export();
    let capacity = (MAX_QUEUED_BYTES - RESERVED_BYTES) / record_of(10_000).size_bytes();
    let text = "x".repeat(10_000);
    log_to(&export, || {
        for _ in 0..capacity + 5 {
            tracing::info!(target: LOGGER, "{text}");
        }
        tracing::warn!(target: LOGGER, "{text}");
    });
    assert_eq!(export.counts().overflowed, 5);
    let batches = std::iter::repeat_with(|| export.take_batch().len());
    assert_eq!(batches.take_while(|count| *count > 0).sum::<usize>(), capacity + 1);
    export.push(record_of(10_000), Priority::Normal);
    assert_eq!((export.take_batch().len(), export.counts().overflowed), (1, 5));
}

#[test]
fn warnings_have_a_limit_too() {
    let export = idle_export();
    let capacity = MAX_QUEUED_BYTES / record_of(10_000).size_bytes();
    (0..=capacity).for_each(|_| export.push(record_of(10_000), Priority::High));
    assert_eq!(export.counts().overflowed, 1);
}

#[test]
fn a_batch_is_limited_in_records_and_in_bytes() {
    let small = (1, MAX_BATCH_RECORDS);
    let large = (10_000, (1_usize << 20).div_ceil(record_of(10_000).size_bytes()));
    for (body_bytes, expected) in [small, large] {
        let export = idle_export();
        (0..600).for_each(|_| export.push(record_of(body_bytes), Priority::Normal));
        assert_eq!(export.take_batch().len(), expected);
    }
}
