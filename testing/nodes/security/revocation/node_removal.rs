//! The matrix's row for the identity of a node, in a cluster that runs with `--secure`.

use std::thread;

use milena_harness::command::succeeded;
use milena_harness::process::broker::{now_ms, until};
use milena_harness::process::secure_node::SecureNode;

use super::ways::Way;
use super::wire::{Kafka, Login};

#[test]
fn node_sessions_end_when_the_node_is_removed() {
    let first = SecureNode::founder(&[]);
    let second = first.invite(&[]);
    let administer = |line| succeeded(first.output_as("admin.properties", line));
    let identity = |node: &SecureNode| Login::Certificate(node.read("node.pem"));
    administer("topic create app --partitions 1 --replicas 2");
    let third = first.invite(&[]);
    let removed = identity(&third);
    let open = |way: Way, node: &SecureNode, login: &Login| {
        way.open_on(Kafka::open_with_tls(&node.node_address(), login)?)
    };
    let mut watchers = Vec::new();
    for (id, node) in [(1, &first), (2, &second)] {
        until("the node admits the new node", || open(Way::FetchSession, node, &removed).is_some());
        for way in
            [Way::IdleConnection, Way::FetchSession, Way::ForwardedRequest, Way::WaitingFetch]
        {
            let until_ended = open(way, node, &removed).unwrap();
            let watcher = thread::spawn(move || {
                until_ended();
                now_ms()
            });
            watchers.push((format!("{way:?} on node {id}"), watcher));
        }
    }

    let began_at_ms = now_ms();
    administer("cluster remove 3");
    // The command drains the node first, and revokes it at its end.
    let returned_at_ms = now_ms();
    for (name, watcher) in watchers {
        let ended_at_ms = watcher.join().expect(&name);
        let delay_ms = (ended_at_ms - returned_at_ms).max(0);
        println!("revocation delay: {delay_ms:>5} ms  Node, NodeRemoved, {name}");
        assert!(ended_at_ms >= began_at_ms, "{name} ended before its access did");
    }
    for node in [&first, &second] {
        assert!(open(Way::FetchSession, node, &removed).is_none());
        assert!(open(Way::FetchSession, node, &identity(&second)).is_some());
    }
}
