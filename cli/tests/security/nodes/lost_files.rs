//! Nodes that have lost a file of their identity.

use milena_harness::process::broker::until;

use crate::nodes::secure_nodes::SecureNode;

const STATE: &str = "authority-state.json";
const TOKEN_KEY: &str = "delegation-token.key";
const BROKER_ONLY: [&str; 2] = ["--set", "process.roles=broker"];

/// Restarts a node without its CA state, and waits until it has restored that.
fn restart_without_state(node: &mut SecureNode, arguments: &[&str]) {
    node.kill();
    let identity = node.read("node.pem");
    std::fs::remove_file(node.file(STATE)).unwrap();
    node.start(arguments);
    until("the restored state", || node.file(STATE).exists());
    let key = |pem: &str| pem.split("-----BEGIN CERTIFICATE").next().unwrap().to_owned();
    assert!(key(&node.read("node.pem")) == key(&identity), "the registered key is replaced");
}

#[test]
fn a_voter_without_its_ca_state_keeps_its_identity() {
    let mut voter = SecureNode::founder(&[]);
    voter.await_ca(1);
    restart_without_state(&mut voter, &[]);
    voter.await_healthy(1, 1);
}

#[test]
fn a_broker_without_its_ca_state_creates_no_ca() {
    let voter = SecureNode::founder(&[]);
    let mut broker = voter.invite(&BROKER_ONLY);
    restart_without_state(&mut broker, &[&["--secure"], &BROKER_ONLY[..]].concat());
    assert_eq!(broker.read("authority.pem"), voter.read("authority.pem"));
}

#[test]
fn a_voter_replaces_a_ca_key_that_is_not_text() {
    let first = SecureNode::founder(&[]);
    let (mut second, _third) = (first.invite(&[]), first.invite(&[]));
    first.await_healthy(3, 3);
    let path = second.file("authority.key");
    until("the voter's copy of the key", || path.exists());
    let key = std::fs::read(&path).unwrap();
    second.kill();
    std::fs::write(&path, [0x80; 200]).unwrap();
    second.start(&[]);
    until("the restored key", || std::fs::read(&path).is_ok_and(|stored| stored == key));
}

#[test]
fn a_new_token_replaces_a_lost_key() {
    let voter = SecureNode::founder(&[]);
    let mut broker = voter.invite(&BROKER_ONLY);
    broker.kill();
    std::fs::remove_file(broker.file("node.pem")).unwrap();
    let token = voter.token();
    broker.start(&[&["--join", token.as_str()], &BROKER_ONLY[..]].concat());
    broker.await_healthy(2, 1);
}

#[test]
fn a_running_node_restores_its_token_key() {
    let voter = SecureNode::founder(&[]);
    voter.await_ca(1);
    let (path, key) = (voter.file(TOKEN_KEY), voter.read(TOKEN_KEY));
    std::fs::remove_file(&path).unwrap();
    until("the restored key", || std::fs::read_to_string(&path).is_ok_and(|it| it == key));
}

#[test]
fn a_node_that_starts_without_its_token_key_reports_it() {
    let mut voter = SecureNode::founder(&[]);
    voter.await_ca(1);
    voter.kill();
    std::fs::remove_file(voter.file(TOKEN_KEY)).unwrap();
    voter.start(&[]);
    until("the warning in the log", || voter.log().contains(TOKEN_KEY));
    until("the warning in the health check", || {
        let health = voter.command("local.properties", "cluster health").output().unwrap();
        String::from_utf8_lossy(&health.stdout).contains(TOKEN_KEY)
    });
}
