//! The console's pages of locks and sessions.

use milena_harness::command::assert_contains;
use milena_harness::process::broker::until;
use milena_harness::process::cluster::Cluster;
use milena_harness::rest_client::call;
use milena_harness::settings::HTTP;
use milena_harness::zookeeper_client::{LISTENER, ZooKeeperConnection};
use milena_zookeeper::wire::CreateMode;

use crate::rest::fixture::{add_acl, start_with_authorizer};

#[test]
fn every_node_shows_the_holder_of_a_lock_and_all_sessions() {
    let cluster = Cluster::start(2, &[LISTENER, HTTP]);
    let connect = || ZooKeeperConnection::open(cluster.up().next().unwrap().process());
    let (mut waiter, mut holder) = (connect(), connect());
    holder.create("/<b>job", b"", CreateMode::Persistent).unwrap();
    let held = holder.create("/<b>job/z-lock-", b"", CreateMode::EphemeralSequential).unwrap();
    waiter.create("/<b>job/a__lock__", b"", CreateMode::EphemeralSequential).unwrap();
    waiter.create("/member", b"", CreateMode::Ephemeral).unwrap();
    let [holder_id, waiter_id] =
        [&holder, &waiter].map(|it| format!("{:#x}<", it.session.session_id));

    cluster.until_propagated();
    for node in cluster.up() {
        let locks = call(node, "GET", "/console/locks", "").body;
        assert_contains(&locks, &["/&lt;b&gt;job", &holder_id, &format!(">{}<", held.czxid)]);
        assert!(!locks.contains(&waiter_id) && !locks.contains("/member"), "{locks}");
        let sessions = call(node, "GET", "/console/locks/sessions", "").body;
        assert_contains(&sessions, &["2 ZooKeeper sessions", "/member", &holder_id, &waiter_id]);
        assert!(!locks.contains("<b>job") && !sessions.contains("<b>job"));
    }
}

#[test]
fn a_denial_names_the_topic_of_the_service() {
    let rest = start_with_authorizer();
    add_acl(&rest, "User:* DENY DESCRIBE TOPIC __milena_zookeeper");
    until("the page is denied", || rest.call("GET", "/console/locks", "").status == 403);
    let page = rest.call("GET", "/console/locks", "").body;
    assert!(page.contains("DESCRIBE on topic __milena_zookeeper"), "{page}");
}
