//! Three real nodes form one cluster, and each of them serves requests for it.

use bytes::Bytes;
use milena_cluster::quorum::QuorumState;
use milena_harness::process::broker::{batch, create, fetch, fetch_request, records_of, until};
use milena_harness::process::cluster::{Cluster, Node, describe, made, quorum, sorted_ids, topic};
use milena_harness::rest_client::{call, cluster_path};
use milena_harness::settings::{HTTP, STABLE_LEADERS};
use milena_protocol::error_code::ErrorCode;

const NAMES: [&str; 3] = ["one", "two", "three"];

/// All nodes describe the same cluster, and none sends clients away to find the controller.
#[test]
fn every_node_accepts_and_reports_the_same() {
    let cluster = Cluster::live(3, &[STABLE_LEADERS]);
    for (node, name) in cluster.nodes.iter().zip(NAMES) {
        let mut connection = node.connect();
        until("a topic is created", || {
            let code = create(&mut connection, name, 3, &[]);
            let is_created = matches!(code, ErrorCode::NONE | ErrorCode::TOPIC_ALREADY_EXISTS);
            assert!(is_created || code == ErrorCode::NOT_CONTROLLER, "{code}");
            is_created
        });
        let requested = format!("auto-{name}");
        until("automatic creation", || made(&mut connection, &requested).error_code.is_none());
    }
    let mut cluster_ids = std::collections::BTreeSet::new();
    for node in &cluster.nodes {
        let mut connection = node.connect();
        cluster_ids.insert(describe(&mut connection).cluster_id);
        for name in NAMES {
            until("the topic is known", || topic(&mut connection, name).error_code.is_none());
            let partitions = topic(&mut connection, name).partitions;
            assert_eq!(
                sorted_ids(partitions.iter().map(|it| it.leader_id)),
                [1, 2, 3],
                "spread over all brokers"
            );
        }
    }
    assert_eq!(cluster_ids.len(), 1, "one cluster");
}

#[test]
fn another_controller_takes_over() {
    let mut cluster = Cluster::live(3, &[]);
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
    cluster.until_known("before");
    cluster.until_known("after");
    let described = quorum(&mut cluster.node(first).connect());
    assert_eq!(described.error_message.as_deref(), Some(""));
    assert_eq!((described.current_voters.len(), described.observers.len()), (3, 0));
}

/// Brokers must not wait for a paused controller and get fenced by the new one.
#[test]
fn a_paused_controller_does_not_block_brokers() {
    let mut cluster = Cluster::live(3, &[]);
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
    let mut cluster = Cluster::live(3, &LONG);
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
    let mut cluster = Cluster::live(3, &[]);
    cluster.create("lost", 3, 3, &[]);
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
    const SETTINGS: [&str; 2] = [HTTP, "broker.heartbeat.interval.ms=100"];
    let mut cluster = Cluster::live(3, &SETTINGS);
    let active = cluster.controller();
    cluster.create("led", 3, 3, &[]);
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
    let mut cluster = Cluster::grown(3, &LONG);
    let stopped = cluster.controller();
    assert!(cluster.node(stopped).stop().success());
    // A killed node still has itself recorded as leader.
    let place = cluster.node(stopped).directory().join("__cluster_metadata-0/quorum-state");
    let state = QuorumState::parse(&std::fs::read_to_string(place).unwrap()).unwrap();
    assert_ne!(state.leader_id.0, stopped, "{state:?}");
    assert_ne!(cluster.controller(), stopped);
}

fn records_at(cluster: &Cluster, name: &str, offset: i64) -> Bytes {
    records_of(&fetch(&mut cluster.leader(name).connect(), &fetch_request(name, offset, 0)))
}

#[test]
fn another_replica_leads_on_with_every_acknowledged_record() {
    let mut cluster = Cluster::live(3, &["min.insync.replicas=2"]);
    cluster.create("kept", 1, 3, &[]);
    let mut end = 0;
    for round in 0..3 {
        let offset = cluster.write("kept", batch(&[1; 5]));
        assert!(offset >= end, "round {round}: offsets continue");
        end = offset + 5;
        let before = records_at(&cluster, "kept", offset);
        let leader = cluster.leader("kept").id;
        cluster.node(leader).kill();
        let next = cluster.write("kept", batch(&[1]));
        assert_eq!(next, end, "round {round}: no record is lost or duplicated");
        end = next + 1;
        assert_eq!(records_at(&cluster, "kept", offset)[..before.len()], before[..]);
        cluster.node(leader).start();
        cluster.until_in_sync("kept", 3);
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
