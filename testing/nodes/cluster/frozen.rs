//! Failover after SIGSTOP of one of three nodes, and what clients see of a killed one.
//!
//! No clock is needed to distinguish an early failover from a session timeout: the frozen broker is
//! not fenced yet.

use std::time::{Duration, Instant};

use milena_harness::process::broker::{batch, software, until};
use milena_harness::process::cluster::{Cluster, describe, quorum, sorted_ids};
use milena_harness::process::moment;
use milena_harness::rest_client::{call, cluster_path};
use milena_harness::settings::{HTTP, STABLE_LEADERS};
use milena_protocol::api::metadata::MetadataRequest;
use milena_protocol::error_code::ErrorCode;

const TOPIC: &str = "orders";
const MIN_ISR: &str = "min.insync.replicas=2";

/// Starts three nodes and a topic with one partition led by each.
fn start(settings: &[&str]) -> Cluster {
    let cluster = Cluster::live(3, settings);
    create_topic(&cluster, TOPIC, &[]);
    cluster
}

fn create_topic(cluster: &Cluster, name: &str, configs: &[(&str, &str)]) {
    cluster.until_created(name, 3, 3, configs);
    cluster.until_in_sync(name, 3);
}

fn is_unfenced(cluster: &Cluster, node: i32) -> bool {
    describe(&mut cluster.connect()).brokers.iter().any(|broker| broker.broker_id.0 == node)
}

/// Freezes a node, and checks that all partitions continue before it is fenced and take it back.
fn check_early_failover(mut cluster: Cluster, node: i32) {
    cluster.write(TOPIC, batch(&[1]));
    let frozen = cluster.node(node).pause();
    cluster.write(TOPIC, batch(&[1]));
    cluster.until_in_sync(TOPIC, 2);
    assert!(is_unfenced(&cluster, node), "writes waited for the session timeout");
    frozen.resume();
    cluster.until_in_sync(TOPIC, 3);
}

#[test]
fn writes_continue_without_a_frozen_follower_before_its_session_expires() {
    let cluster = start(&[MIN_ISR]);
    let (leader, controller) = (cluster.partition(TOPIC).leader_id.0, cluster.controller());
    let follower = (1..=3).find(|id| *id != leader && *id != controller).unwrap();
    check_early_failover(cluster, follower);
}

#[test]
fn writes_continue_without_a_frozen_leader_before_its_session_expires() {
    let cluster = start(&[MIN_ISR]);
    let leader = cluster.partition(TOPIC).leader_id.0;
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
    let mut cluster = start(&[MIN_ISR, HTTP]);
    let leader = cluster.partition(TOPIC).leader_id.0;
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
    cluster.until_in_sync(TOPIC, 2);
    let isr_sizes = cluster.partitions("strict").into_iter().map(|it| it.isr_nodes.len());
    assert_eq!(Vec::from_iter(isr_sizes), [3; 3]);
}

#[test]
fn configured_timeouts_leave_fault_detection_on() {
    let timeouts = ["broker.session.timeout.ms=60000", "replica.lag.time.max.ms=30000"];
    let cluster = start(&timeouts);
    let node = cluster.controller() % 3 + 1;
    check_early_failover(cluster, node);
}

#[test]
fn without_fault_detection_a_frozen_broker_stays_in_the_isr_until_it_is_fenced() {
    let mut cluster = start(&[STABLE_LEADERS, "broker.session.timeout.ms=5000"]);
    let node = cluster.controller() % 3 + 1;
    let _frozen = cluster.node(node).pause();
    cluster.until_in_sync(TOPIC, 2);
    assert!(!is_unfenced(&cluster, node));
}

#[test]
fn without_fault_detection_an_election_waits_for_the_fetch_timeout() {
    let mut cluster = start(&[STABLE_LEADERS, "controller.quorum.fetch.timeout.ms=5000"]);
    let controller = cluster.controller();
    let frozen_at = Instant::now();
    let _frozen = cluster.node(controller).pause();
    assert_ne!(cluster.controller(), controller);
    // The last fetch may have been a moment before the freeze.
    assert!(frozen_at.elapsed() > Duration::from_millis(3_500));
}

#[test]
fn a_pause_of_all_nodes_causes_no_failover() {
    let cluster = start(&[MIN_ISR]);
    cluster.write(TOPIC, batch(&[1]));
    let state = |cluster: &Cluster| {
        let described = quorum(&mut cluster.connect());
        (described.leader_epoch, cluster.partitions(TOPIC))
    };
    let before = state(&cluster);
    cluster.up().for_each(|node| node.process().pause());
    // The fault itself: longer than the timeouts of the detector and of the quorum.
    moment(Duration::from_secs(4));
    cluster.up().for_each(|node| node.process().resume());
    cluster.write(TOPIC, batch(&[1]));
    let resumed_at = Instant::now();
    until("the time for a failover has passed", || {
        assert_eq!(state(&cluster), before);
        resumed_at.elapsed() > Duration::from_secs(2)
    });
}

/// Returns the brokers in a Metadata response for a client with this library.
fn brokers_listed_for(cluster: &Cluster, library: &str) -> Vec<i32> {
    let mut connection = cluster.connect();
    assert_eq!(connection.ask(&software(library, "2.16.0"), 3).error_code, ErrorCode::NONE);
    let response = connection.ask(&MetadataRequest { topics: None, ..Default::default() }, 12);
    let is_up = |id: i32| cluster.up().any(|node| node.id == id);
    assert!(is_up(response.controller_id.0));
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    assert!(partitions.all(|partition| is_up(partition.leader_id.0)));
    sorted_ids(response.brokers.iter().map(|broker| broker.node_id))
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
