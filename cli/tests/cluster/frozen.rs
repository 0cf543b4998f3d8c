//! Failover after SIGSTOP of one of three nodes, and what clients see of a killed one.
//!
//! No clock is needed to distinguish an early failover from a session timeout: the frozen broker is
//! not fenced yet.

use std::time::{Duration, Instant};

use milena_harness::process::Connection;
use milena_harness::process::broker::{POLL_PAUSE, batch, create_replicated, produce, until};
use milena_harness::process::cluster::{Cluster, describe, quorum, topic};
use milena_harness::rest_client::{call, cluster_path};
use milena_protocol::api::api_versions::ApiVersionsRequest;
use milena_protocol::api::metadata::{MetadataPartition, MetadataRequest};
use milena_protocol::error_code::ErrorCode;

const TOPIC: &str = "orders";
const MIN_ISR: &str = "min.insync.replicas=2";

/// Starts three nodes and a topic with one partition led by each.
fn start(settings: &[&str]) -> Cluster {
    let cluster = Cluster::start(3, settings);
    cluster.until_live(&[1, 2, 3]);
    create_topic(&cluster, TOPIC, &[]);
    cluster
}

fn create_topic(cluster: &Cluster, name: &str, configs: &[(&str, &str)]) {
    until("the topic is created", || {
        let code = create_replicated(&mut cluster.connect(), name, 3, 3, configs);
        matches!(code, ErrorCode::NONE | ErrorCode::TOPIC_ALREADY_EXISTS)
    });
    for node in cluster.up() {
        let mut connection = node.connect();
        until("all replicas are in sync", || isr_sizes(&mut connection, name) == [3; 3]);
    }
}

fn isr_sizes(connection: &mut Connection, name: &str) -> Vec<usize> {
    topic(connection, name).partitions.iter().map(|it| it.isr_nodes.len()).collect()
}

fn first_partition(cluster: &Cluster) -> MetadataPartition {
    topic(&mut cluster.connect(), TOPIC).partitions.remove(0)
}

fn is_unfenced(cluster: &Cluster, node: i32) -> bool {
    describe(&mut cluster.connect()).brokers.iter().any(|broker| broker.broker_id.0 == node)
}

/// Writes to the first partition with `acks=all`, as soon as a running node leads it.
fn write(cluster: &mut Cluster) {
    until("a write is acknowledged", || {
        let leader = first_partition(cluster).leader_id.0;
        let leader = cluster.up().find(|node| node.id == leader);
        leader.is_some_and(|leader| {
            produce(&mut leader.connect(), TOPIC, batch(&[1]), -1).error_code.is_none()
        })
    });
}

/// Freezes a node, and checks that all partitions continue before it is fenced and take it back.
fn check_early_failover(mut cluster: Cluster, node: i32) {
    write(&mut cluster);
    let frozen = cluster.node(node).pause();
    write(&mut cluster);
    let mut connection = cluster.connect();
    until("it leaves every ISR", || isr_sizes(&mut connection, TOPIC) == [2; 3]);
    assert!(is_unfenced(&cluster, node), "writes waited for the session timeout");
    frozen.resume();
    until("it rejoins every ISR", || isr_sizes(&mut connection, TOPIC) == [3; 3]);
}

#[test]
fn writes_continue_without_a_frozen_follower_before_its_session_expires() {
    let cluster = start(&[MIN_ISR]);
    let (leader, controller) = (first_partition(&cluster).leader_id.0, cluster.controller());
    let follower = (1..=3).find(|id| *id != leader && *id != controller).unwrap();
    check_early_failover(cluster, follower);
}

#[test]
fn writes_continue_without_a_frozen_leader_before_its_session_expires() {
    let cluster = start(&[MIN_ISR]);
    let leader = first_partition(&cluster).leader_id.0;
    check_early_failover(cluster, leader);
}

#[test]
fn writes_continue_without_a_frozen_controller_before_its_session_expires() {
    let cluster = start(&[MIN_ISR]);
    let controller = cluster.controller();
    check_early_failover(cluster, controller);
}

#[test]
fn a_record_forwarded_from_http_to_a_frozen_leader_reaches_the_next_leader() {
    let mut cluster = start(&[MIN_ISR, "http.listeners=http://127.0.0.1:0"]);
    let leader = first_partition(&cluster).leader_id.0;
    let post = |cluster: &mut Cluster| {
        let node = &*cluster.node(leader % 3 + 1);
        let path = format!("{}/topics/{TOPIC}/records", cluster_path(node));
        let record = r#"{"partition_id":0,"value":{"type":"STRING","data":"x"}}"#;
        call(node, "POST", &path, record).lines().remove(0)
    };
    assert_eq!(post(&mut cluster)["offset"], 0);
    let _frozen = cluster.node(leader).pause();
    assert_eq!(post(&mut cluster)["offset"], 1);
    assert!(is_unfenced(&cluster, leader), "the record waited for the session timeout");
}

#[test]
fn a_frozen_broker_stays_in_an_isr_that_needs_it() {
    let mut cluster = start(&[MIN_ISR]);
    create_topic(&cluster, "strict", &[("min.insync.replicas", "3")]);
    let node = cluster.controller() % 3 + 1;
    let _frozen = cluster.node(node).pause();
    let mut connection = cluster.connect();
    until("it is demoted", || isr_sizes(&mut connection, TOPIC) == [2; 3]);
    assert_eq!(isr_sizes(&mut connection, "strict"), [3; 3]);
}

#[test]
fn a_configured_timeout_keeps_a_frozen_broker_in_the_isr_until_it_is_fenced() {
    for setting in ["broker.session.timeout.ms=5000", "replica.lag.time.max.ms=30000"] {
        let mut cluster = start(&[MIN_ISR, setting]);
        let node = cluster.controller() % 3 + 1;
        let _frozen = cluster.node(node).pause();
        let mut connection = cluster.connect();
        until("it leaves the ISR", || isr_sizes(&mut connection, TOPIC) == [2; 3]);
        assert!(!describe(&mut connection).brokers.iter().any(|it| it.broker_id.0 == node));
    }
}

#[test]
fn a_configured_fetch_timeout_delays_the_election() {
    let mut cluster = start(&["controller.quorum.fetch.timeout.ms=5000"]);
    let controller = cluster.controller();
    let frozen_at = Instant::now();
    let _frozen = cluster.node(controller).pause();
    assert_ne!(cluster.controller(), controller);
    // The last fetch may have been a moment before the freeze.
    assert!(frozen_at.elapsed() > Duration::from_millis(3_500));
}

#[test]
fn a_pause_of_all_nodes_causes_no_failover() {
    let mut cluster = start(&[MIN_ISR]);
    write(&mut cluster);
    let state = |cluster: &Cluster| {
        let described = quorum(&mut cluster.connect());
        (described.leader_epoch, topic(&mut cluster.connect(), TOPIC).partitions)
    };
    let before = state(&cluster);
    cluster.up().for_each(|node| node.process().pause());
    // The fault itself: longer than the timeouts of the detector and of the quorum.
    let paused_at = Instant::now();
    until("the pause is over", || paused_at.elapsed() > Duration::from_secs(4));
    cluster.up().for_each(|node| node.process().resume());
    write(&mut cluster);
    let resumed_at = Instant::now();
    while resumed_at.elapsed() < Duration::from_secs(2) {
        assert_eq!(state(&cluster), before);
        std::thread::sleep(POLL_PAUSE);
    }
}

/// Returns the brokers in a Metadata response for a client with this library.
fn brokers_listed_for(cluster: &Cluster, library: &str) -> Vec<i32> {
    let mut connection = cluster.connect();
    let hello = ApiVersionsRequest {
        client_software_name: library.into(),
        client_software_version: "2.16.0".into(),
        ..Default::default()
    };
    assert_eq!(connection.ask(&hello, 3).error_code, ErrorCode::NONE);
    let response = connection.ask(&MetadataRequest { topics: None, ..Default::default() }, 12);
    let is_up = |id: i32| cluster.up().any(|node| node.id == id);
    assert!(is_up(response.controller_id.0));
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    assert!(partitions.all(|partition| is_up(partition.leader_id.0)));
    let mut ids: Vec<i32> = response.brokers.iter().map(|broker| broker.node_id.0).collect();
    ids.sort_unstable();
    ids
}

/// librdkafka hangs in `send_offsets_to_transaction` if its group coordinator vanishes at once.
#[test]
fn librdkafka_sees_a_killed_broker_for_one_session_but_not_as_a_leader() {
    let mut cluster = start(&[]);
    cluster.node(1).kill();
    cluster.until_live(&[2, 3]);
    assert_eq!(brokers_listed_for(&cluster, "librdkafka"), [1, 2, 3]);
    assert_eq!(brokers_listed_for(&cluster, "confluent-kafka-python"), [1, 2, 3]);
    assert_eq!(brokers_listed_for(&cluster, "apache-kafka-java"), [2, 3]);
    until("the session has passed", || brokers_listed_for(&cluster, "librdkafka") == [2, 3]);
}
