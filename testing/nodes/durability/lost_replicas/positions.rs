//! Groups that had passed records which their partition has lost.

use milena_harness::command::{CommandLine, assert_contains, stdout};
use milena_harness::group_client::{commit_without_membership, committed_offset};
use milena_harness::process::broker::until;
use milena_harness::process::cluster::Cluster;
use milena_harness::rest_client::call;
use milena_harness::settings::HTTP;
use milena_protocol::api::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;

use super::support::{RECORDS, cut_power, delete_files, filled, log_of, split, write};

const SETTINGS: [&str; 7] = [
    HTTP,
    "min.insync.replicas=1",
    "offsets.topic.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "share.coordinator.state.topic.min.isr=1",
    // The controller would otherwise add the replicas again that a test removes.
    "offsets.topic.replication.factor=1",
    "share.coordinator.state.topic.replication.factor=1",
];

fn commit(cluster: &mut Cluster, node: i32, group: &str, offset: i64) {
    commit_without_membership(&mut cluster.node(node).connect(), group, ("orders", 0, offset));
}

/// Commits with a retention time of an hour, which only old versions of the request have.
fn commit_with_retention(cluster: &mut Cluster, node: i32, group: &str, offset: i64) {
    let partition =
        OffsetCommitRequestPartition { committed_offset: Offset(offset), ..Default::default() };
    let (name, partitions) = ("orders".into(), vec![partition]);
    let request = OffsetCommitRequest {
        group_id: group.into(),
        retention_time_ms: 3_600_000,
        topics: vec![OffsetCommitRequestTopic { name, partitions, ..Default::default() }],
        ..Default::default()
    };
    let response = cluster.node(node).connect().ask(&request, 2);
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::NONE);
}

#[track_caller]
fn assert_committed(cluster: &mut Cluster, node: i32, group: &str, expected: i64) {
    let (mut connection, mut found) = (cluster.node(node).connect(), None);
    until("the coordinator responds", || {
        found = committed_offset(&mut connection, group, "orders");
        found.is_some()
    });
    assert_eq!(found, Some(expected), "{group}");
}

/// Has `workers` accept records, and returns the first offset.
fn accept(cluster: &mut Cluster, node: i32, count: i64) -> i64 {
    let line = format!("topic consume orders --share workers --count {count} --format %o,");
    cluster.node(node).process().run(&line).split(',').next().unwrap().parse().unwrap()
}

#[track_caller]
fn assert_reported(cluster: &mut Cluster, node: i32, group: &str, offset: i64) {
    let finding = format!("orders-0: a group had passed lost records from offset {offset} on");
    let node = cluster.node(node);
    node.process().until_outcome("cluster health --json", |it| stdout(it).contains(&finding));
    let series = format!(r#"setbacks_total{{consumergroup="{group}",topic="orders"}} 1"#);
    assert_contains(&call(node, "GET", "/metrics", "").body, &[&series]);
}

/// Runs `work` while `orders` has five more records than [`RECORDS`] on broker 2 alone, which it
/// must stop. Then broker 3 is elected, and gets ten others. Broker 4 has only the coordinators.
fn lose_records_in_an_unclean_election(work: impl FnOnce(&mut Cluster)) -> Cluster {
    let mut cluster = filled(split(3, &SETTINGS), &[("unclean.leader.election.enable", "true")]);
    cluster.run("group seek workers --share --topic orders --to 0");
    let internal = [("__consumer_offsets", &[4][..]), ("__share_group_state", &[4][..])];
    for (topic, replicas) in internal.into_iter().chain([("orders", &[2, 3][..])]) {
        cluster.reassign(topic, replicas);
        until("the reassignment", || cluster.replicas(topic) == [replicas]);
    }
    cluster.node(3).stop();
    write(&cluster, "orders", 5);
    work(&mut cluster);
    cluster.node(3).start();
    write(&cluster, "orders", 10);
    cluster
}

/// Starts the only node without the file that shows a clean stop, and waits for its new epoch.
fn start_after_power_cut(cluster: &mut Cluster) {
    delete_files(cluster.node(1).directory(), "loss-witness");
    cluster.node(1).start();
    until("a new leader epoch", || cluster.partition("orders").leader_epoch.0 > 0);
}

#[test]
fn a_plain_share_group_gets_the_offsets_that_an_unclean_election_reuses() {
    let mut cluster = lose_records_in_an_unclean_election(|cluster| {
        accept(cluster, 4, RECORDS + 5);
        cluster.node(2).stop();
    });
    assert_eq!(accept(&mut cluster, 4, 1), RECORDS);
    assert_reported(&mut cluster, 3, "workers", RECORDS);
    cluster.node(3).restart();
    assert_eq!(accept(&mut cluster, 4, 1), RECORDS + 1);
    assert_reported(&mut cluster, 3, "workers", RECORDS);
}

#[test]
fn a_coordinator_without_a_replica_sets_a_group_back_after_an_unclean_election() {
    let mut cluster = lose_records_in_an_unclean_election(|cluster| {
        commit(cluster, 4, "readers", RECORDS + 5);
        commit(cluster, 4, "beyond", RECORDS + 6);
        commit_with_retention(cluster, 4, "expiring", RECORDS + 5);
        cluster.node(2).stop();
        commit(cluster, 4, "late", RECORDS + 5);
    });
    // Without a request of the group.
    assert_reported(&mut cluster, 4, "readers", RECORDS);
    for group in ["readers", "expiring", "late"] {
        assert_committed(&mut cluster, 4, group, RECORDS);
    }
    assert_committed(&mut cluster, 4, "beyond", RECORDS + 6);
}

#[test]
fn a_group_that_commits_without_a_leader_epoch_is_set_back_after_a_power_cut() {
    let mut cluster = filled(Cluster::start(1, &SETTINGS), &[]);
    commit(&mut cluster, 1, "readers", RECORDS);
    commit(&mut cluster, 1, "slow", 12);
    cluster.node(1).stop();
    cut_power(&log_of(&mut cluster, 1, "orders"));
    delete_files(cluster.node(1).directory(), "-checkpoint");
    delete_files(cluster.node(1).directory(), "-marks");
    start_after_power_cut(&mut cluster);
    write(&cluster, "orders", RECORDS);
    assert_committed(&mut cluster, 1, "readers", 12);
    assert_committed(&mut cluster, 1, "slow", 12);
    assert_reported(&mut cluster, 1, "readers", 12);
    commit(&mut cluster, 1, "readers", 13);
    cluster.node(1).restart();
    assert_reported(&mut cluster, 1, "readers", 12);
}

#[test]
fn a_new_leader_epoch_without_a_loss_sets_no_group_back() {
    let mut cluster = filled(Cluster::start(1, &SETTINGS), &[]);
    commit(&mut cluster, 1, "readers", RECORDS);
    commit(&mut cluster, 1, "beyond", RECORDS + 1);
    cluster.run("group seek workers --share --topic orders --to 0");
    accept(&mut cluster, 1, RECORDS);
    cluster.node(1).stop();
    start_after_power_cut(&mut cluster);
    write(&cluster, "orders", 5);
    assert_committed(&mut cluster, 1, "readers", RECORDS);
    assert_committed(&mut cluster, 1, "beyond", RECORDS + 1);
    assert_eq!(accept(&mut cluster, 1, 1), RECORDS);
    assert!(!stdout(&cluster.output("cluster health --json")).contains("had passed"));
}
