//! Denials and failed authentication: events, metrics and the throttle for wrong passwords.

use std::io::Write as _;
use std::net::TcpStream;
use std::time::{Duration, SystemTime};

use milena_auth::authority::Authority;
use milena_auth::sasl::plain;
use milena_auth::sasl::scram::{ScramClient, ScramMechanism};
use milena_harness::process::broker::until;
use milena_harness::rest_client::Reply;
use milena_protocol::api::metadata::{MetadataRequest, MetadataRequestTopic};
use milena_protocol::api::sasl_authenticate::SaslAuthenticateRequest;
use serde_json::json;

use super::caller_fixture::AuditedNode;

const FAILED: &str = "kafka_server_socket_server_metrics_failed_authentication_total";
/// A wrong password is forgiven after ten times this.
const LONG_DELAY: &str = "connection.failed.authentication.delay.ms=3000";

fn metadata_of(names: impl Iterator<Item = String>) -> MetadataRequest {
    let topic =
        |name: String| MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
    let topics = Some(names.map(topic).collect());
    MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() }
}

#[test]
fn a_flood_of_denials_is_summarized_and_silences_no_other_principal() {
    let node = AuditedNode::start(&[]);
    node.connect_as("alice").ask(&metadata_of((0..1000).map(|index| format!("t{index}"))), 12);
    let mut bob = node.connect_as("bob");
    for _ in 0..3 {
        bob.ask(&metadata_of(["orders".to_owned()].into_iter()), 12);
    }
    let resource = "TOPIC:LITERAL:orders";
    node.until_event(&json!({"event": "denied", "principal": "User:bob", "resource": resource}));
    assert_eq!(node.metric("milena_audit_events_lost_total"), 900);
    assert_eq!(node.metric("milena_audit_events_suppressed_total"), 2);
    node.until_event(&json!({"event": "suppressed", "principal": "User:alice", "count": 900}));
}

#[test]
fn failed_authentication_names_the_user_and_never_the_password() {
    let node = AuditedNode::start(&[]);
    let password = "canary-guess";
    node.begin_sasl("PLAIN", plain::login("alice", password)).frame();
    let (mut client, first) = ScramClient::begin(ScramMechanism::Sha512, "carol", password, "n");
    let mut connection = node.begin_sasl("SCRAM-SHA-512", first);
    let challenge = connection.receive::<SaslAuthenticateRequest>(2).auth_bytes;
    let proof = client.prove(&challenge).unwrap();
    connection.ask(&SaslAuthenticateRequest { auth_bytes: proof.into() }, 2);
    let long_name = format!("\n\u{1b}{}", "x".repeat(10_000));
    for user in ["bob", &long_name] {
        assert_eq!(Reply::read(node.send((user, password), "GET", "/metrics", "")).status, 401);
    }
    let cut_name = format!("{}…", &long_name[..256]);
    for (user, listener, mechanism) in [
        ("alice", "SASL_PLAINTEXT", "PLAIN"),
        ("carol", "SASL_PLAINTEXT", "SCRAM-SHA-512"),
        ("bob", "HTTP", "Basic"),
        (&cut_name, "HTTP", "Basic"),
    ] {
        let event = node.until_event(&json!({
            "event": "authentication_failed", "principal": format!("User:{user}"),
            "host": "127.0.0.1", "listener": listener, "mechanism": mechanism,
        }));
        assert!(!event.to_string().contains("canary"), "{event}");
    }
    assert_eq!(node.metric(FAILED), 4);
}

#[test]
fn a_rejected_token_is_audited_without_its_text() {
    let node = AuditedNode::start(&[]);
    let address = node.process.http.as_ref().unwrap();
    let mut client = TcpStream::connect(address).unwrap();
    let headers = format!("Host: {address}\r\nConnection: close\r\nAuthorization: Bearer canary");
    write!(client, "GET /metrics HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
    assert_eq!(Reply::read(client).status, 401);
    let event = node.until_event(&json!({"event": "authentication_failed", "mechanism": "Bearer"}));
    assert!(!event.to_string().contains("canary"), "{event}");
}

#[test]
fn a_failed_tls_handshake_is_audited() {
    let (now, keystore) = (SystemTime::now(), tempfile::NamedTempFile::new().unwrap());
    let (hosts, lifetime) = (["localhost".to_owned()], Duration::from_secs(600));
    let pem = Authority::create(now).unwrap().certify_node(&hosts, now, lifetime).unwrap();
    std::fs::write(keystore.path(), pem).unwrap();
    let node = AuditedNode::start(&[
        "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0",
        &format!("ssl.keystore.location={}", keystore.path().display()),
    ]);
    // A health check that only connects is no failure.
    drop(TcpStream::connect(&node.process.listeners["SSL"]).unwrap());
    let mut client = TcpStream::connect(&node.process.listeners["SSL"]).unwrap();
    client.write_all(b"this is no TLS record").unwrap();
    node.until_event(&json!({"event": "authentication_failed", "mechanism": "TLS"}));
    assert_eq!(node.metric(FAILED), 1);
}

#[test]
fn parallel_wrong_passwords_over_http_are_throttled_and_lock_out_no_other_user() {
    let node = AuditedNode::start(&[LONG_DELAY]);
    let guess = |index: usize| node.send(("alice", &index.to_string()), "GET", "/v3/clusters", "");
    let guesses: Vec<_> = (0..30).map(guess).collect();
    until("ten failures", || node.metric(FAILED) >= 10);
    assert_eq!(node.call("bob", "GET", "/v3/clusters", "").status, 200);
    let statuses: Vec<_> = guesses.into_iter().map(|guess| Reply::read(guess).status).collect();
    let count = |wanted| statuses.iter().filter(|status| **status == wanted).count();
    assert_eq!((count(401), count(429)), (10, 20));
}

#[test]
fn parallel_wrong_passwords_over_sasl_are_throttled_and_lock_out_no_other_user() {
    let node = AuditedNode::start(&[LONG_DELAY]);
    let guess = |index: usize| node.begin_sasl("PLAIN", plain::login("alice", &index.to_string()));
    let guesses: Vec<_> = (0..30).map(guess).collect();
    node.connect_as("bob");
    assert_eq!(guesses.into_iter().filter_map(|mut guess| guess.frame()).count(), 10);
}
