//! Denials and failed authentication: events, metrics and the throttle for wrong passwords.

use std::io::Write as _;
use std::net::TcpStream;
use std::time::{Duration, SystemTime};

use milena_auth::authority::Authority;
use milena_auth::sasl::plain;
use milena_auth::sasl::scram::{ScramClient, ScramMechanism};
use milena_harness::command::{CommandLine, milena_at, stdout_of};
use milena_harness::process::broker::until;
use milena_harness::process::cluster::metadata_request;
use milena_harness::rest_client::{Reply, send_http};
use milena_protocol::api::sasl_authenticate::SaslAuthenticateRequest;
use serde_json::json;

use super::caller_fixture::{AuditedNode, PASSWORD};

const FAILED: &str = "kafka_server_socket_server_metrics_failed_authentication_total";
/// A wrong password is forgiven after ten times this.
const LONG_DELAY: &str = "connection.failed.authentication.delay.ms=3000";

#[test]
fn a_flood_of_denials_is_summarized_and_silences_no_other_principal() {
    let node = AuditedNode::start(&[]);
    let names = (0..1000).map(|index| format!("t{index}"));
    node.connect_as("alice").ask(&metadata_request(names, false), 12);
    let mut bob = node.connect_as("bob");
    for _ in 0..3 {
        bob.ask(&metadata_request(["orders"], false), 12);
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
    let client =
        send_http(&node.process, "Authorization: Bearer canary\r\n", ("GET", "/metrics"), "");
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
    until("eight failures", || node.metric(FAILED) >= 8);
    assert_eq!(node.call("bob", "GET", "/v3/clusters", "").status, 200);
    let statuses: Vec<_> = guesses.into_iter().map(|guess| Reply::read(guess).status).collect();
    let count = |wanted| statuses.iter().filter(|status| **status == wanted).count();
    // The last two permits are only for attempts that begin before the first has failed.
    assert!((8..=10).contains(&count(401)) && count(401) + count(429) == 30, "{statuses:?}");
}

#[test]
fn parallel_wrong_passwords_over_sasl_are_throttled_and_lock_out_no_other_user() {
    let node = AuditedNode::start(&[LONG_DELAY]);
    let guess = |index: usize| node.begin_sasl("PLAIN", plain::login("alice", &index.to_string()));
    let guesses: Vec<_> = (0..30).map(guess).collect();
    node.connect_as("bob");
    let checked = guesses.into_iter().filter_map(|mut guess| guess.frame()).count();
    assert!((8..=10).contains(&checked), "{checked}");
}

/// Sends a wrong password ten times, each after the one before has failed or begun to wait.
fn repeat_failure<T>(node: &AuditedNode, send: impl Fn() -> T) -> Vec<T> {
    let send_in_turn = |index: u64| {
        let connection = send();
        until("a failure", || node.metric(FAILED) > index.min(5));
        connection
    };
    (0..10).map(send_in_turn).collect()
}

#[test]
fn an_outdated_password_does_not_block_the_current_one_over_http() {
    let node = AuditedNode::start(&[LONG_DELAY]);
    let _outdated = repeat_failure(&node, || node.send(("alice", "old"), "GET", "/metrics", ""));
    assert_eq!(node.call("alice", "GET", "/v3/clusters", "").status, 200);
}

#[test]
fn an_outdated_password_does_not_block_the_current_one_over_plain() {
    let node = AuditedNode::start(&[LONG_DELAY]);
    let _outdated = repeat_failure(&node, || node.begin_sasl("PLAIN", plain::login("alice", "x")));
    let mut current = node.begin_sasl("PLAIN", plain::login("alice", PASSWORD));
    assert!(current.receive::<SaslAuthenticateRequest>(2).error_code.is_none());
}

#[test]
fn an_outdated_scram_client_does_not_block_one_with_another_id() {
    let node = AuditedNode::start(&[LONG_DELAY]);
    let file = node.directory.path().join("carol.properties");
    node.run(&format!("user add carol --client-config={}", file.display()));
    let _outdated = repeat_failure(&node, || {
        let (mut client, first) = ScramClient::begin(ScramMechanism::Sha256, "carol", "old", "n");
        let mut connection = node.begin_sasl("SCRAM-SHA-256", first);
        let challenge = connection.receive::<SaslAuthenticateRequest>(2).auth_bytes;
        let auth_bytes = client.prove(&challenge).unwrap().into();
        connection.send(&SaslAuthenticateRequest { auth_bytes }, 2);
        connection
    });
    let mut current = milena_at(&node.process.listeners["SASL_PLAINTEXT"], "topic list");
    stdout_of(current.arg("--command-config").arg(file));
}

#[test]
fn limits_on_connections_do_not_apply_to_http() {
    let node = AuditedNode::start(&["max.connections.per.ip.overrides=127.0.0.1:0"]);
    assert!(node.process.connect().frame().is_none());
    assert_eq!(node.call("alice", "GET", "/v3/clusters", "").status, 200);
}
