//! Sessions that go on although their first credential has ended.

use milena_harness::process::broker::{now_ms, until};
use milena_protocol::api::metadata::MetadataRequest;

use super::cluster::{TestCluster, password_in};
use super::issuers::tomorrow;
use super::wire::{Kafka, Login};

/// Clients of Kafka re-authenticate only when they next use a connection (KIP-368).
#[test]
fn an_idle_connection_reauthenticates_after_its_bearer_token_has_expired() {
    let cluster = TestCluster::start();
    let token =
        |expires_at_s| Login::BearerToken(cluster.alice.signing_key.issue("a", expires_at_s));
    let mut attempts = [2, 8, 16].into_iter().filter_map(|lifetime_s| {
        let expires_at_s = now_ms() / 1000 + lifetime_s;
        Some((Kafka::open(&cluster.nodes[0], &token(expires_at_s))?, expires_at_s))
    });
    let (mut connection, expires_at_s) = attempts.next().unwrap();
    until("the token expired a second ago", || now_ms() / 1000 > expires_at_s);
    assert!(connection.authenticate(&token(tomorrow())).is_some());
    assert!(connection.call(&MetadataRequest::default(), 12).is_some());
}

/// The command needs one request for each mechanism, and cannot reconnect in between.
#[test]
fn an_administrator_changes_its_own_password_and_removes_itself() {
    let cluster = TestCluster::start();
    let old = cluster.add_user("admin");
    let new = password_in("admin", &cluster.run_as(&old, "user password admin --generate --json"));
    for node in &cluster.nodes {
        until("the new password works", || Kafka::open(node, &new).is_some());
    }
    assert_eq!(cluster.run_as(&new, "user remove admin"), "admin removed\n");
    until("no mechanism is left", || !cluster.run("user list").contains("admin"));
}
