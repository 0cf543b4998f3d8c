//! How a broker exports to an OpenTelemetry collector.

use std::io::Read as _;
use std::process::Command;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use flate2::read::GzDecoder;
use milena_auth::tls::ClientAuth;
use milena_harness::background::Background;
use milena_harness::command::assert_contains;
use milena_harness::process::broker::{until, until_some};
use milena_harness::process::{Process, add_serve_arguments};
use milena_protocol::api::metadata::MetadataRequest;
use milena_protocol::otlp::read_points;

use crate::mock_server::{Certificates, MockServer, endpoint_setting, milena, response};

/// A broker whose log is kept, with warnings.
struct LoggingBroker {
    node: Background,
    _directory: tempfile::TempDir,
}

impl LoggingBroker {
    fn start(mut command: Command, settings: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        add_serve_arguments(&mut command, directory.path(), settings);
        Self { node: Background::spawn(&mut command), _directory: directory }
    }

    /// Waits until the log contains `text`, and returns the log.
    fn await_log(&self, text: &str) -> String {
        until_some(text, || Some(self.node.stderr()).filter(|log| log.contains(text)))
    }
}

fn contains(bytes: &[u8], text: &str) -> bool {
    String::from_utf8_lossy(bytes).contains(text)
}

#[test]
fn variables_alone_configure_an_export_with_mutual_tls() {
    let certificates = Certificates::generate();
    let tls = certificates.server(ClientAuth::Required);
    let collector = MockServer::start(Some(tls), |_, _| response(200, &[], ""));
    let mut command = milena();
    command
        .env("OTEL_EXPORTER_OTLP_ENDPOINT", collector.url("/otlp"))
        .env("OTEL_EXPORTER_OTLP_CERTIFICATE", certificates.path("ca.pem"))
        .env("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", certificates.path("leaf.pem"))
        .env("OTEL_EXPORTER_OTLP_CLIENT_KEY", certificates.path("leaf.key"))
        .env("OTEL_EXPORTER_OTLP_HEADERS", "Authorization=Bearer%20abc")
        .env("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip")
        .env("OTEL_SERVICE_NAME", "orders-broker")
        .env("OTEL_METRIC_EXPORT_INTERVAL", "200");
    let _broker = LoggingBroker::start(command, &[]);
    let second = collector.await_requests(2).remove(1);
    assert_eq!(second.target(), "/otlp/v1/metrics");
    assert_eq!(second.header("authorization"), "Bearer abc");
    assert_eq!(second.header("content-type"), "application/x-protobuf");
    assert_eq!(second.header("content-encoding"), "gzip");
    let mut body = Vec::new();
    GzDecoder::new(&second.body[..]).read_to_end(&mut body).unwrap();
    let mut point_count = 0;
    read_points(&body, |_| point_count += 1).unwrap();
    assert!(point_count > 0 && contains(&body, "orders-broker"));
}

#[test]
fn traces_go_to_their_own_endpoint_with_the_sampler_of_the_environment() {
    let collector = MockServer::start(None, |_, _| response(200, &[], ""));
    let mut command = milena();
    command.env("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", collector.url("/spans"));
    command.env("OTEL_TRACES_SAMPLER", "always_on");
    let directory = tempfile::tempdir().unwrap();
    let broker = Process::launch(command, directory.path(), &[]);
    broker.connect().ask(&MetadataRequest::default(), 12);
    until("the span arrives", || {
        collector.requests().iter().any(|request| contains(&request.body, "Metadata"))
    });
    assert!(collector.requests().iter().all(|request| request.target() == "/spans"));
}

#[test]
fn an_export_is_repeated_no_sooner_than_retry_after() {
    let (arrivals, arrived) = mpsc::channel();
    let collector = MockServer::start(None, move |_, earlier_count| {
        let _ = arrivals.send(Instant::now());
        match earlier_count {
            0 => response(429, &["Retry-After: 2"], ""),
            1 => response(503, &[], ""),
            _ => response(200, &[], "{}"),
        }
    });
    let _broker = LoggingBroker::start(milena(), &[&endpoint_setting(&collector)]);
    let requests = collector.await_requests(3);
    assert!(requests.iter().all(|request| request.body == requests[0].body));
    let (first, second) = (arrived.recv().unwrap(), arrived.recv().unwrap());
    assert!(second - first >= Duration::from_secs(2));
}

#[test]
fn partial_success_is_logged() {
    let body = r#"{"partialSuccess":{"rejectedDataPoints":"3","errorMessage":"too old"}}"#;
    let collector = MockServer::start(None, move |_, _| response(200, &[], body));
    let broker = LoggingBroker::start(milena(), &[&endpoint_setting(&collector)]);
    assert_contains(&broker.await_log("too old"), &["partial success"]);
}

#[test]
fn a_rejection_is_logged_without_the_header_that_it_quotes() {
    let collector = MockServer::start(None, |_, _| response(401, &[], "unknown key hunter2"));
    let mut command = milena();
    command.env("OTEL_EXPORTER_OTLP_HEADERS", "Authorization=Bearer%20hunter2");
    let broker = LoggingBroker::start(command, &[&endpoint_setting(&collector)]);
    let log = broker.await_log("unknown key");
    assert!(!log.contains("hunter2"), "{log}");
}

#[test]
fn a_collector_with_an_untrusted_certificate_gets_nothing() {
    let (own, other) = (Certificates::generate(), Certificates::generate());
    let tls = other.server(ClientAuth::None);
    let collector = MockServer::start(Some(tls), |_, _| response(200, &[], ""));
    let mut command = milena();
    command.env("OTEL_EXPORTER_OTLP_CERTIFICATE", own.path("ca.pem"));
    let broker = LoggingBroker::start(command, &[&endpoint_setting(&collector)]);
    broker.await_log("TLS failed: invalid peer certificate");
    assert!(collector.requests().is_empty());
}

#[test]
fn repeated_failures_and_partial_successes_are_each_logged_once() {
    let body = r#"{"partialSuccess":{"rejectedDataPoints":"3","errorMessage":"too old"}}"#;
    let collector = MockServer::start(None, move |_, earlier_count| match earlier_count % 2 {
        0 => response(200, &[], body),
        _ => response(400, &[], "bad unit"),
    });
    let mut command = milena();
    command.env("OTEL_METRIC_EXPORT_INTERVAL", "100");
    let broker = LoggingBroker::start(command, &[&endpoint_setting(&collector)]);
    collector.await_requests(6);
    let log = broker.await_log("bad unit");
    assert_eq!(["too old", "bad unit"].map(|reason| log.matches(reason).count()), [1, 1], "{log}");
}

#[test]
fn a_retry_after_of_over_a_minute_drops_the_data() {
    let collector = MockServer::start(None, |_, _| response(429, &["Retry-After: 3600"], ""));
    let mut command = milena();
    command.env("OTEL_METRIC_EXPORT_INTERVAL", "100");
    let broker = LoggingBroker::start(command, &[&endpoint_setting(&collector)]);
    broker.await_log("its data is dropped");
    assert_eq!(collector.requests().len(), 1);
}

#[test]
fn requests_do_not_wait_for_a_collector_that_hangs() {
    let collector = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("milena.otlp.endpoint=http://{}", collector.local_addr().unwrap());
    let mut command = milena();
    command.env("OTEL_TRACES_SAMPLER", "always_on").env("OTEL_EXPORTER_OTLP_TIMEOUT", "0");
    let directory = tempfile::tempdir().unwrap();
    let broker = Process::launch(command, directory.path(), &[&endpoint]);
    let mut connection = broker.connect();
    // More spans than the queue and one export hold.
    for _ in 0..5_000 {
        assert_eq!(connection.ask(&MetadataRequest::default(), 12).brokers.len(), 1);
    }
}
