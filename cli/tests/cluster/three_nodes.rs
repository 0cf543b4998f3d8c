//! Three real nodes form one cluster, and each of them serves requests for it.

use milena_cluster::quorum::QuorumState;
use milena_harness::process::broker::{
    batch, create, create_replicated, fetch_request, produce, records_of, until,
};
use milena_harness::process::cluster::{Cluster, Node, describe, made, quorum, topic};
use milena_harness::rest_client::{call, cluster_path};
use milena_protocol::error_code::ErrorCode;

const NAMES: [&str; 3] = ["one", "two", "three"];

/// All nodes describe the same cluster, and none sends clients away to find the controller.
#[test]
fn every_node_accepts_and_reports_the_same() {
    let cluster = Cluster::start(3, &[]);
    cluster.until_live(&[1, 2, 3]);
    for (node, name) in cluster.nodes.iter().zip(NAMES) {
        let mut connection = node.connect();
        until("a topic is created", || {
            let code = create(&mut connection, name, 3, &[]);
            assert!(matches!(
                code,
                ErrorCode::NONE | ErrorCode::NOT_CONTROLLER | ErrorCode::TOPIC_ALREADY_EXISTS
            ));
            code != ErrorCode::NOT_CONTROLLER
        });
    }
    let mut cluster_ids = std::collections::BTreeSet::new();
    for node in &cluster.nodes {
        let mut connection = node.connect();
        cluster_ids.insert(describe(&mut connection).cluster_id);
        for name in NAMES {
            until("the topic is known", || topic(&mut connection, name).error_code.is_none());
            let mut leaders: Vec<i32> = topic(&mut connection, name)
                .partitions
                .iter()
                .map(|partition| partition.leader_id.0)
                .collect();
            leaders.sort_unstable();
            assert_eq!(leaders, [1, 2, 3], "spread over all brokers");
        }
    }
    assert_eq!(cluster_ids.len(), 1, "one cluster");
}

/// Automatic topic creation works through any node.
#[test]
fn every_node_creates_the_requested_topics() {
    let cluster = Cluster::start(3, &[]);
    cluster.until_live(&[1, 2, 3]);
    for (node, name) in cluster.nodes.iter().zip(NAMES) {
        let mut connection = node.connect();
        until("the topic is created", || made(&mut connection, name).error_code.is_none());
    }
}

/// Metadata changes survive the controller, and new ones are possible.
#[test]
fn another_controller_takes_over() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.until_live(&[1, 2, 3]);
    let first = cluster.controller();
    assert_eq!(create(&mut cluster.node(first).connect(), "before", 1, &[]), ErrorCode::NONE);
    cluster.node(first).kill();
    let second = cluster.controller();
    assert_ne!(second, first);
    let mut connection = cluster.connect();
    until("a topic is created", || {
        create(&mut connection, "after", 1, &[]) != ErrorCode::NOT_CONTROLLER
    });
    cluster.node(first).start();
    cluster.until_live(&[1, 2, 3]);
    let mut connection = cluster.node(first).connect();
    for name in ["before", "after"] {
        until("the topic is known", || topic(&mut connection, name).error_code.is_none());
    }
    let described = quorum(&mut connection);
    assert_eq!((described.current_voters.len(), described.observers.len()), (3, 0));
}

/// Brokers must not wait for a paused controller and get fenced by the new one.
#[test]
fn a_paused_controller_does_not_block_brokers() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.until_live(&[1, 2, 3]);
    let paused = cluster.controller();
    // By now, every node has a connection to it.
    for (node, name) in cluster.nodes.iter().zip(NAMES) {
        until("a topic is created", || made(&mut node.connect(), name).error_code.is_none());
    }
    let held = cluster.node(paused).pause();
    let next = cluster.controller();
    assert_ne!(next, paused);
    let others: Vec<i32> = [1, 2, 3].into_iter().filter(|id| *id != paused).collect();
    for id in &others {
        let mut connection = cluster.node(*id).connect();
        let name = format!("after-{id}");
        until("a topic is created", || {
            create(&mut connection, &name, 1, &[]) != ErrorCode::NOT_CONTROLLER
        });
    }
    // The paused node is fenced when its session expires; the others are not.
    cluster.until_live(&others);
    drop(held);
}

/// A controller detects a process exit when the heartbeat connection closes. Brokers must therefore
/// send a heartbeat to a new controller immediately, or it could only wait for the session to
/// expire.
#[test]
fn a_new_controller_notices_at_once_that_a_process_has_ended() {
    const LONG: [&str; 2] =
        ["broker.heartbeat.interval.ms=300000", "broker.session.timeout.ms=600000"];
    let mut cluster = Cluster::start(3, &LONG);
    cluster.until_live(&[1, 2, 3]);
    let first = cluster.controller();
    cluster.node(first).kill();
    let second = cluster.controller();
    cluster.node(first).start();
    cluster.until_live(&[1, 2, 3]);
    let third = 6 - first - second;
    cluster.node(third).kill();
    let mut others = [first, second];
    others.sort_unstable();
    cluster.until_live(&others);
}

/// A client whose leader has died queries another broker immediately. If the response named the
/// dead leader again, the client would back off before its next attempt.
#[test]
fn a_leader_that_was_lost_is_not_named() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.until_live(&[1, 2, 3]);
    let mut connection = cluster.connect();
    assert_eq!(create_replicated(&mut connection, "lost", 3, 3, &[]), ErrorCode::NONE);
    for node in &cluster.nodes {
        let mut connection = node.connect();
        until("the topic is known", || topic(&mut connection, "lost").error_code.is_none());
    }
    // Without a majority, no new leaders can be elected.
    cluster.node(1).kill();
    cluster.node(2).kill();
    let mut connection = cluster.node(3).connect();
    until("only live leaders are named", || {
        let named = topic(&mut connection, "lost").partitions;
        let is_lost = |code: ErrorCode| code == ErrorCode::LEADER_NOT_AVAILABLE;
        named.iter().any(|partition| is_lost(partition.error_code))
            && named.iter().all(|partition| match partition.leader_id.0 {
                -1 => is_lost(partition.error_code),
                leader => leader == 3,
            })
    });
}

fn leaders(node: &Node, name: &str) -> Vec<i32> {
    let partitions = topic(&mut node.connect(), name).partitions;
    partitions.iter().map(|partition| partition.leader_id.0).collect()
}

/// Otherwise, clients would keep sending to a stopped broker until the others noticed.
#[test]
fn a_stopping_broker_hands_over_before_it_exits() {
    const SETTINGS: [&str; 2] =
        ["http.listeners=http://127.0.0.1:0", "broker.heartbeat.interval.ms=100"];
    let mut cluster = Cluster::start(3, &SETTINGS);
    cluster.until_live(&[1, 2, 3]);
    let active = cluster.controller();
    let mut connection = cluster.node(active).connect();
    assert_eq!(create_replicated(&mut connection, "led", 3, 3, &[]), ErrorCode::NONE);
    let stopped = if active == 1 { 2 } else { 1 };
    for node in &cluster.nodes {
        until("it leads", || leaders(node, "led").contains(&stopped));
    }
    assert!(cluster.node(stopped).stop().success());
    for node in cluster.up() {
        // It may stop only after all other brokers know the new leaders.
        let leaders = leaders(node, "led");
        let is_led = leaders.iter().all(|id| *id > 0 && *id != stopped);
        assert!(leaders.len() == 3 && is_led, "{leaders:?}");
        let path = format!("{}/brokers/{stopped}", cluster_path(node));
        let output = call(node, "GET", &path, "").json();
        // A killed broker is only fenced, because it announces nothing.
        assert_eq!(output["is_in_controlled_shutdown"], true, "{output}");
    }
}

/// Otherwise, metadata changes would stall until the other voters noticed the loss and elected a
/// new leader.
#[test]
fn a_stopping_quorum_leader_has_a_successor_before_it_exits() {
    // With a timeout of ten hours, only the successor named by the old leader starts an election.
    const LONG: [&str; 1] = ["controller.quorum.election.timeout.ms=36000000"];
    let mut cluster = Cluster::alone(&LONG);
    cluster.grow(2, &LONG);
    cluster.until_voters(&[1, 2, 3]);
    let stopped = cluster.controller();
    assert!(cluster.node(stopped).stop().success());
    // A killed node still has itself recorded as leader.
    let place = cluster.node(stopped).directory().join("__cluster_metadata-0/quorum-state");
    let state = QuorumState::parse(&std::fs::read_to_string(place).unwrap()).unwrap();
    assert_ne!(state.leader_id.0, stopped, "{state:?}");
    assert_ne!(cluster.controller(), stopped);
}

fn leader_of(cluster: &Cluster, name: &str) -> i32 {
    let mut leader = -1;
    until("a live leader", || {
        leader = topic(&mut cluster.connect(), name).partitions[0].leader_id.0;
        cluster.up().any(|node| node.id == leader)
    });
    leader
}

fn in_sync(cluster: &Cluster, name: &str) -> Vec<i32> {
    let described = topic(&mut cluster.connect(), name);
    let mut isr: Vec<i32> = described.partitions[0].isr_nodes.iter().map(|id| id.0).collect();
    isr.sort_unstable();
    isr
}

/// Produces a record with acks=all until it is acknowledged, wherever the leader is.
fn acknowledged(cluster: &mut Cluster, name: &str, count: i64) -> i64 {
    let mut base = -1;
    until("an acknowledgement", || {
        let leader = leader_of(cluster, name);
        let mut connection = cluster.node(leader).connect();
        let response = produce(&mut connection, name, batch(&vec![1; count as usize]), -1);
        base = response.base_offset.0;
        response.error_code.is_none()
    });
    base
}

fn records_at(cluster: &mut Cluster, name: &str, offset: i64) -> bytes::Bytes {
    let leader = leader_of(cluster, name);
    let mut connection = cluster.node(leader).connect();
    let response = connection.ask(&fetch_request(name, offset, 0), 12);
    records_of(&response.responses[0].partitions[0])
}

#[test]
fn another_replica_leads_on_with_every_acknowledged_record() {
    let mut cluster = Cluster::start(3, &["min.insync.replicas=2"]);
    cluster.until_live(&[1, 2, 3]);
    let controller = cluster.controller();
    let mut connection = cluster.node(controller).connect();
    assert_eq!(create_replicated(&mut connection, "kept", 1, 3, &[]), ErrorCode::NONE);
    for node in &cluster.nodes {
        let mut connection = node.connect();
        until("the topic is known", || topic(&mut connection, "kept").error_code.is_none());
    }
    let mut end = 0;
    for round in 0..3 {
        let offset = acknowledged(&mut cluster, "kept", 5);
        assert!(offset >= end, "round {round}: offsets continue");
        end = offset + 5;
        let before = records_at(&mut cluster, "kept", offset);
        let leader = leader_of(&cluster, "kept");
        cluster.node(leader).kill();
        let next = acknowledged(&mut cluster, "kept", 1);
        assert_eq!(next, end, "round {round}: no record is lost or duplicated");
        end = next + 1;
        assert_eq!(records_at(&mut cluster, "kept", offset)[..before.len()], before[..]);
        cluster.node(leader).start();
        until("all are in sync", || in_sync(&cluster, "kept") == [1, 2, 3]);
    }
}

/// Monitors that watch the metadata log must not mistake an idle cluster for a dead one.
#[test]
fn an_idle_metadata_log_grows_where_that_is_wanted() {
    let cluster = Cluster::alone(&["metadata.max.idle.interval.ms=20"]);
    let mut connection = cluster.connect();
    let first = quorum(&mut connection).high_watermark;
    until("empty records", || quorum(&mut connection).high_watermark.0 > first.0 + 5);
}
