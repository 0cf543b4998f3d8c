//! The metrics of a real broker while requests fail.

use std::fs::{self, File};
use std::process::Command;

use milena_harness::milena;
use milena_harness::process::Process;
use milena_harness::process::broker::{Broker, batch, corrupted, fetch_request, until};
use milena_harness::rest_client::http_get;
use milena_harness::settings::HTTP;
use milena_protocol::api::fetch::FetchRequest;
use milena_protocol::error_code::ErrorCode;

/// Returns the value of the first metric whose name and labels contain all of these parts.
fn metric(process: &Process, parts: &[&str]) -> Option<f64> {
    let page = http_get(process, "/metrics").body;
    let line = page
        .lines()
        .filter(|line| !line.starts_with('#'))
        .find(|line| parts.iter().all(|part| line.contains(part)))?;
    line.rsplit_once(' ')?.1.parse().ok()
}

/// Also checks that the metrics of deleted topics are removed.
#[test]
fn failures_are_counted() {
    let mut broker = Broker::start(&[HTTP]);
    broker.create("t", &[]);
    broker.produce("t", batch(&[1]));
    let produces = ["failedproducerequests", "topic=\"t\""];
    let fetches = ["failedfetchrequests", "topic=\"t\""];
    assert_eq!(metric(&broker.process, &produces), Some(0.0));
    broker.produce("t", corrupted(&batch(&[1])));
    broker.produce("t", bytes::Bytes::new());
    assert_eq!(broker.fetch("t", 99).error_code, ErrorCode::OFFSET_OUT_OF_RANGE);
    assert_eq!(metric(&broker.process, &produces), Some(2.0));
    assert_eq!(metric(&broker.process, &fetches), Some(1.0));
    // Requests for topics that do not exist create no metric.
    broker.produce("made-up", batch(&[1]));
    assert_eq!(metric(&broker.process, &["made-up"]), None);
    // The whole request fails.
    let stale = FetchRequest { session_id: 77, session_epoch: 3, ..fetch_request("t", 0, 0) };
    broker.connection.ask(&stale, 12);
    let errors = ["kafka_network_requestmetrics_errors", "request=\"Fetch\""];
    assert_eq!(metric(&broker.process, &errors), Some(1.0));
    assert!(broker.delete_topic("t").is_none());
    assert_eq!(metric(&broker.process, &["topic=\"t\""]), None);
}

#[test]
fn rejected_connections_are_counted() {
    let settings = [HTTP, "max.connections.per.ip=1"];
    let broker = Broker::start(&settings);
    assert_eq!(broker.process.connect().frame(), None);
    until("the refusal to be counted", || {
        metric(&broker.process, &["milena_connections_refused"]) == Some(1.0)
    });
}

#[test]
fn closed_connections_are_all_counted_and_logged_once() {
    let directory = tempfile::tempdir().unwrap();
    let (path, mut command) = (directory.path().join("log"), Command::new(milena()));
    command.stderr(File::create(&path).unwrap());
    let node = Process::launch(command, &directory.path().join("data"), &[HTTP]);
    let log = || fs::read_to_string(&path).unwrap();
    node.run("cluster loggers set root=info");
    for _ in 0..3 {
        let mut connection = node.connect();
        assert!(connection.is_served());
        // The header of Fetch 3.
        connection.send_raw(b"\0\0\0\x0e\0\x01\0\x03\0\0\0\x02\0\x04test");
        assert_eq!(connection.frame(), None);
    }
    until("the count", || metric(&node, &["milena_connections_dropped"]) == Some(3.0));
    let reason = "Fetch version 3 is not supported";
    until("the log line", || log().contains(reason));
    assert_eq!(log().matches(reason).count(), 1);
}
