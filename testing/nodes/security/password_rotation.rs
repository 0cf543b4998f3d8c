//! A password that stays valid for a while beside its successor.

use milena_auth::sasl::scram::{ScramClient, ScramMechanism};
use milena_harness::command::{CommandLine as _, assert_contains};
use milena_harness::process::broker::until;
use milena_harness::process::{Connection, Process};
use milena_harness::rest_client::{Reply, http_get, send_http};
use milena_harness::settings::{HTTP, SASL_LISTENERS};
use milena_protocol::api::sasl_authenticate::SaslAuthenticateRequest;

use super::login::{basic_auth, connect_sasl, is_served};

const SETTINGS: [&str; 3] = [SASL_LISTENERS, HTTP, "sasl.enabled.mechanisms=SCRAM-SHA-512"];

fn set(node: &Process, password: &str, options: &str) -> String {
    node.run_with_input(&format!("user password alice --password-file - {options}"), password)
}

/// A node on which alice has changed her password from `old` to `new`, and an older connection.
fn rotated(directory: &tempfile::TempDir) -> (Process, Connection) {
    let node = Process::start(directory.path(), &SETTINGS);
    node.run_with_input("user add alice --password-file -", "old");
    let before = log_in(&node, "old").unwrap();
    assert_contains(&set(&node, "new", "--keep-old 1h"), &["the old password", "end at 20"]);
    (node, before)
}

fn log_in(node: &Process, password: &str) -> Option<Connection> {
    let mut connection = connect_sasl(node, "SCRAM-SHA-512");
    let mut send = |message: Vec<u8>| {
        let response = connection.ask(&SaslAuthenticateRequest { auth_bytes: message.into() }, 2);
        response.error_code.is_none().then_some(response.auth_bytes)
    };
    let (mut client, first) =
        ScramClient::begin(ScramMechanism::Sha512, "alice", password, "nonce");
    let signature = send(first).and_then(|challenge| send(client.prove(&challenge).unwrap()))?;
    client.finish(&signature).unwrap();
    Some(connection)
}

/// Whether Kafka's protocol and HTTP accept a password. They must agree.
fn accepts(node: &Process, password: &str) -> bool {
    let header = basic_auth("alice", password);
    let response = Reply::read(send_http(node, &header, ("GET", "/v3/clusters"), ""));
    assert_eq!(response.status == 200, log_in(node, password).is_some(), "{password}");
    response.status == 200
}

fn old_password_expiry(node: &Process) -> Option<String> {
    node.json("user list")[0]["old_password_expires_at"].as_str().map(str::to_owned)
}

/// Calls a path of the cluster in the REST API.
fn by_alice(node: &Process, password: &str, method: &str, path: &str, body: &str) -> Reply {
    let clusters = http_get(node, "/v3/clusters").json();
    let path =
        format!("/v3/clusters/{}{path}", clusters["data"][0]["cluster_id"].as_str().unwrap());
    Reply::read(send_http(node, &basic_auth("alice", password), (method, &path), body))
}

#[test]
fn both_passwords_work_also_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let (node, mut before) = rotated(&directory);
    assert!(is_served(&mut before));
    let expiry = old_password_expiry(&node).expect("the old password is listed");
    assert_contains(&node.run("user list"), &["OLD PASSWORD VALID UNTIL", &expiry]);
    assert_contains(&by_alice(&node, "new", "GET", "/users/alice", "").body, &[&expiry]);
    assert_contains(&http_get(&node, "/console/access/users").body, &[&expiry[11..19]]);
    node.kill();
    let node = Process::start(directory.path(), &SETTINGS);
    assert_eq!(["old", "new", "other"].map(|it| accepts(&node, it)), [true, true, false]);
}

#[test]
fn the_expiry_closes_only_the_connections_of_the_old_password() {
    let directory = tempfile::tempdir().unwrap();
    let (node, before) = rotated(&directory);
    let (during, mut of_new) = (log_in(&node, "old").unwrap(), log_in(&node, "new").unwrap());
    set(&node, "new", "--keep-old 1s");
    for mut connection in [before, during] {
        until("the old password has expired", || !is_served(&mut connection));
    }
    assert!(is_served(&mut of_new));
    assert_eq!(old_password_expiry(&node), None);
    assert_eq!(["old", "new"].map(|it| accepts(&node, it)), [false, true]);
}

#[test]
fn a_change_without_the_option_revokes_both_at_once() {
    let directory = tempfile::tempdir().unwrap();
    let (node, mut before) = rotated(&directory);
    set(&node, "third", "");
    assert!(!is_served(&mut before));
    assert_eq!(["old", "new", "third"].map(|it| accepts(&node, it)), [false, false, true]);
}

/// Each mechanism takes a request, and the first one revokes the caller's password.
#[test]
fn a_user_changes_its_own_password_and_removes_itself_over_http() {
    let directory = tempfile::tempdir().unwrap();
    let node = Process::start(directory.path(), &SETTINGS);
    node.run_with_input("user add alice --password-file -", "old");
    let changed = by_alice(&node, "old", "PUT", "/users/alice/password", r#"{"password":"new"}"#);
    assert_eq!(["old", "new"].map(|it| accepts(&node, it)), [false, true]);
    assert_eq!(changed.status, 204);
    by_alice(&node, "new", "DELETE", "/users/alice", "");
    until("no mechanism is left", || !node.run("user list").contains("alice"));
}
