//! The console's pages of locks and sessions.

use milena_harness::process::broker::until;
use milena_harness::process::cluster::Cluster;
use milena_harness::rest_client::{Rest, call};
use milena_harness::zookeeper_client::{LISTENER, ZooKeeperConnection};
use milena_zookeeper::wire::CreateMode;
use serde_json::json;

#[test]
fn every_node_shows_the_holder_of_a_lock_and_all_sessions() {
    let cluster = Cluster::start(2, &[LISTENER, "http.listeners=http://127.0.0.1:0"]);
    let connect = || ZooKeeperConnection::open(cluster.up().next().unwrap().process());
    let (mut waiter, mut holder) = (connect(), connect());
    holder.create("/<b>job", b"", CreateMode::Persistent).unwrap();
    let held = holder.create("/<b>job/z-lock-", b"", CreateMode::EphemeralSequential).unwrap();
    waiter.create("/<b>job/a__lock__", b"", CreateMode::EphemeralSequential).unwrap();
    waiter.create("/member", b"", CreateMode::Ephemeral).unwrap();
    let [holder_id, waiter_id] =
        [&holder, &waiter].map(|it| format!("{:#x}<", it.session.session_id));

    for node in cluster.up() {
        let locks = call(node, "GET", "/console/locks", "").body;
        for expected in ["/&lt;b&gt;job", &holder_id, &format!(">{}<", held.czxid)] {
            assert!(locks.contains(expected), "no {expected} in {locks}");
        }
        assert!(!locks.contains(&waiter_id) && !locks.contains("/member"), "{locks}");
        let sessions = call(node, "GET", "/console/locks/sessions", "").body;
        for expected in ["2 ZooKeeper sessions", "/member", &holder_id, &waiter_id] {
            assert!(sessions.contains(expected), "no {expected} in {sessions}");
        }
        assert!(!locks.contains("<b>job") && !sessions.contains("<b>job"));
    }
}

#[test]
fn a_denial_names_the_topic_of_the_service() {
    let rest = Rest::start_with(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
        "http.authentication=optional",
    ]);
    let acl = json!({
        "resource_type": "TOPIC", "resource_name": "__milena_zookeeper", "pattern_type": "LITERAL",
        "principal": "User:*", "host": "*", "operation": "DESCRIBE", "permission": "DENY",
    });
    assert_eq!(rest.call("POST", &rest.at("/acls"), &acl.to_string()).status, 201);
    until("the page is denied", || rest.call("GET", "/console/locks", "").status == 403);
    let page = rest.call("GET", "/console/locks", "").body;
    assert!(page.contains("DESCRIBE on topic __milena_zookeeper"), "{page}");
}
