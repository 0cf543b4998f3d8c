//! The built-in schema registry on several nodes.

use std::collections::BTreeSet;

use milena_harness::process::broker::{until, until_some};
use milena_harness::process::cluster::{Cluster, topic};
use milena_harness::registry_client::{REGISTRY, call, register, schema, send_raw};
use milena_harness::rest_client::Reply;
use serde_json::json;

const TOPIC: &str = "_schemas";

/// Starts three nodes with the schema 1. Returns them with the leader and a follower.
fn start() -> (Cluster, i32, i32) {
    let mut cluster = Cluster::live(3, &[REGISTRY]);
    assert_eq!(register(cluster.node(1).process(), "first", 1), 1);
    cluster.until_known(TOPIC);
    cluster.until_in_sync(TOPIC, 3);
    let leader = cluster.partition(TOPIC).leader_id.0;
    (cluster, leader, leader % 3 + 1)
}

#[test]
fn every_node_reads_what_any_node_has_acknowledged() {
    let cluster = Cluster::live(4, &[REGISTRY]);
    let nodes: Vec<_> = cluster.up().map(|node| node.process()).collect();
    for index in 1..=12 {
        let (writer, reader) = (nodes[index % 4], nodes[(index + 1 + index / 4) % 4]);
        assert_eq!(register(writer, "a", index), index);
        assert_eq!(call(reader, &format!("GET /schemas/ids/{index}")), schema(index));
        assert_eq!(call(reader, &format!("DELETE /subjects/a/versions/{index}")), index);
        assert_eq!(call(nodes[(index + 2) % 4], "GET /subjects"), json!([]));
    }
}

#[test]
fn concurrent_writers_get_one_id_for_each_schema() {
    let (cluster, ..) = start();
    let registered: Vec<Vec<_>> = std::thread::scope(|scope| {
        let write = |node| {
            scope.spawn(move || (2..20).map(|it| register(node, "a", it).as_u64()).collect())
        };
        let writers: Vec<_> = cluster.up().map(|node| write(node.process())).collect();
        writers.into_iter().map(|writer| writer.join().unwrap()).collect()
    });
    assert!(registered.iter().all(|ids| *ids == registered[0]), "{registered:?}");
    assert_eq!(registered[0].iter().flatten().collect::<BTreeSet<_>>().len(), 18);
}

#[test]
fn changes_continue_after_a_failover_and_known_ids_need_no_leader() {
    let (mut cluster, leader, follower) = start();
    cluster.node(leader).kill();
    let node = cluster.node(follower).process();
    assert_eq!(until_some("a new leader", || register(node, "a", 2).as_u64()), 2);
    cluster.node(follower % 3 + 1).kill();
    let node = cluster.node(follower).process();
    assert_eq!(call(node, "GET /schemas/ids/2"), schema(2));
    assert_eq!(call(node, "GET /subjects/first/versions/1?deleted=true")["id"], 1);
}

#[test]
fn a_deposed_leader_does_not_deny_a_schema_that_its_successor_has_registered() {
    let (mut cluster, leader, follower) = start();
    let frozen = cluster.node(leader).pause();
    let node = cluster.node(follower).process();
    let id = until_some("a new leader", || register(node, "a", 2).as_u64());
    let waiting = send_raw(&frozen, "", &format!("GET /schemas/ids/{id}"), b"");
    frozen.resume();
    assert_eq!(Reply::read(waiting).json(), schema(2));
}

#[test]
fn a_deposed_leader_that_reaches_no_replica_does_not_deny_a_schema() {
    let (mut cluster, leader, follower) = start();
    let frozen = cluster.node(leader).pause();
    let node = cluster.node(follower).process();
    let id = until_some("a new leader", || register(node, "a", 2).as_u64());
    for other in [follower, follower % 3 + 1] {
        cluster.node(other).kill();
    }
    let waiting = send_raw(&frozen, "", &format!("GET /schemas/ids/{id}"), b"");
    frozen.resume();
    let reply = Reply::read(waiting);
    assert_eq!(reply.status, 500, "{}", reply.body);
}

#[test]
fn nodes_that_join_without_the_listener_become_replicas_and_can_lead() {
    let mut cluster = Cluster::alone(&[REGISTRY]);
    register(cluster.node(1).process(), "a", 1);
    cluster.grow(2, &[]);
    cluster.until_in_sync(TOPIC, 3);
    cluster.until_voters(&[1, 2, 3]);
    cluster.node(1).stop();
    until("another node leads", || {
        topic(&mut cluster.node(2).connect(), TOPIC).partitions[0].leader_id.0 > 1
    });
    cluster.node(1).start();
    assert_eq!(
        until_some("it is registered", || { register(cluster.node(1).process(), "a", 2).as_u64() }),
        2
    );
}
