//! Voters whose metadata logs are missing or shorter than they were.

use std::fs;
use std::path::Path;

use milena_harness::command::CommandLine;
use milena_harness::files::{METADATA_LOG, batch_position, files_ending, first_segment};
use milena_harness::process::Connection;
use milena_harness::process::broker::{until, until_some};
use milena_harness::process::cluster::{Cluster, quorum};
use milena_protocol::api::vote::{VotePartition, VoteRequest, VoteTopic};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};
use milena_protocol::record::batch::Batch;
use milena_protocol::record::run::Batches;

use super::support::{filled, *};

/// Returns whether voter 2 would vote for voter 3 if that had two records of this epoch.
fn grants_pre_vote(address: &str, epoch: LeaderEpoch) -> bool {
    let mut connection = until_some("the voter listens", || Connection::open(address));
    let partition = VotePartition {
        replica_epoch: epoch,
        replica_id: NodeId(3),
        last_offset_epoch: epoch,
        last_offset: Offset(2),
        pre_vote: true,
        ..Default::default()
    };
    let topic = VoteTopic { topic_name: "__cluster_metadata".into(), partitions: vec![partition] };
    let request = VoteRequest { cluster_id: None, voter_id: NodeId(2), topics: vec![topic] };
    let response = connection.ask(&request, 2).topics.remove(0).partitions.remove(0);
    assert_eq!(response.error_code, ErrorCode::NONE);
    response.vote_granted
}

/// Commits a topic on voters 1 and 2 only, damages voter 2, and requests its vote.
fn survives(damage: impl Fn(&Path)) {
    let mut cluster = Cluster::live(3, &[]);
    cluster.node(3).stop();
    cluster.until_created("orders", 1, 1, &[]);
    let epoch = quorum(&mut cluster.connect()).leader_epoch;
    let address = cluster.node(2).process().listeners["CONTROLLER"].clone();
    cluster.kill_all();
    let damaged = cluster.node(2).directory().to_owned();
    damage(&damaged.join(METADATA_LOG));
    let [first, second, third] = cluster.nodes.as_mut_slice() else { unreachable!() };
    let is_granted = std::thread::scope(|scope| {
        scope.spawn(|| second.start());
        let is_granted = grants_pre_vote(&address, epoch);
        scope.spawn(|| third.start());
        first.start();
        is_granted
    });
    assert!(!is_granted, "it votes for a log without the topic");
    cluster.until_known("orders");
    until("it has caught up", || !damaged.join(METADATA_LOG).join("incomplete").exists());
    cluster.until_healthy();
}

#[test]
fn a_voter_without_its_log_helps_no_lagging_voter_to_lead() {
    survives(|log| fs::remove_dir_all(log).unwrap());
}

#[test]
fn a_voter_with_a_shorter_log_helps_no_lagging_voter_to_lead() {
    survives(|log| {
        keep_batches(log, 1);
        fs::remove_file(log.join("quorum-state")).unwrap();
    });
}

#[test]
fn a_voter_with_a_damaged_quorum_state_helps_no_lagging_voter_to_lead() {
    survives(|log| {
        keep_batches(log, 1);
        fs::write(log.join("quorum-state"), [0xff; 20]).unwrap();
    });
}

#[test]
fn two_voters_without_their_logs_elect_the_third() {
    let mut cluster = filled(Cluster::start(3, &[]), &[]);
    cluster.kill_all();
    for node in [1, 3] {
        fs::remove_dir_all(cluster.node(node).directory().join(METADATA_LOG)).unwrap();
    }
    cluster.start_all();
    until_all_have(&cluster, "orders", RECORDS);
}

#[test]
fn the_founder_of_a_cluster_does_not_begin_it_again() {
    let mut cluster = filled(Cluster::grown(3, &[]), &[]);
    cluster.node(1).stop();
    fs::remove_dir_all(cluster.node(1).directory().join(METADATA_LOG)).unwrap();
    cluster.node(1).start();
    until_all_have(&cluster, "orders", RECORDS);
}

#[test]
fn the_founder_does_not_begin_it_again_with_a_damaged_list_of_voters() {
    let mut cluster = filled(Cluster::grown(3, &[]), &[]);
    cluster.node(1).stop();
    let directory = cluster.node(1).directory().to_owned();
    fs::remove_dir_all(directory.join(METADATA_LOG)).unwrap();
    fs::write(directory.join("quorum-voters"), "1-2,3\n").unwrap();
    cluster.node(1).start();
    until_all_have(&cluster, "orders", RECORDS);
    assert!(directory.join("quorum-voters.damaged").exists());
}

#[test]
fn the_only_voter_names_the_metadata_that_it_has_lost() {
    let mut cluster = filled(Cluster::alone(&[]), &[]);
    cluster.node(1).stop();
    fs::remove_dir_all(cluster.node(1).directory().join(METADATA_LOG)).unwrap();
    cluster.start_all();
    cluster.until_reported("__cluster_metadata-0 on node 1: offsets 0 to ");
}

fn delete_marks(directory: &Path) {
    delete_files(directory, "-marks");
    delete_files(directory, "-offset-checkpoint");
}

/// Erases a stopped node's metadata from the first batch that contains `text`, and all evidence.
fn erase_metadata_from(directory: &Path, text: &str) {
    delete_marks(directory);
    let log = directory.join(METADATA_LOG);
    let segment = first_segment(&log);
    let mut bytes = fs::read(&segment).unwrap();
    let has_text = |batch: &Batch<'_>| String::from_utf8_lossy(batch.bytes()).contains(text);
    let earlier = Batches::new(&bytes).take_while(|batch| !has_text(batch)).count();
    bytes[batch_position(&segment, earlier)..].fill(0);
    fs::write(&segment, bytes).unwrap();
    delete_files(&log, "reached-offset");
}

const LOST_PARTITIONS: &str = "the metadata has lost partitions";

#[test]
fn a_topic_that_all_voters_have_lost_without_a_trace_is_reported() {
    let mut cluster = filled(Cluster::start(3, &[]), &[]);
    cluster.kill_all();
    cluster.nodes.iter().for_each(|node| erase_metadata_from(node.directory(), "orders"));
    cluster.start_all();
    cluster.until_reported(LOST_PARTITIONS);
}

#[test]
fn a_topic_that_a_dedicated_controller_has_lost_is_reported() {
    let mut cluster = filled(split(1, &[]), &[]);
    cluster.kill_all();
    erase_metadata_from(cluster.node(1).directory(), "orders");
    cluster.start_all();
    cluster.until_reported(LOST_PARTITIONS);
}

#[test]
fn added_partitions_that_the_metadata_has_lost_are_reported() {
    let mut cluster = filled(Cluster::alone(&[]), &[]);
    cluster.create("marker", 1, 1, &[]);
    assert!(cluster.node(1).process().succeeds("topic alter orders --partitions 2"));
    let directory = cluster.node(1).directory().to_owned();
    until("the log exists", || directory.join("orders-1/partition.metadata").exists());
    cluster.node(1).stop();
    erase_metadata_from(&directory, "marker");
    fs::remove_dir_all(directory.join("marker-0")).unwrap();
    cluster.start_all();
    cluster.until_reported(LOST_PARTITIONS);
}

#[test]
fn a_voter_without_marks_does_not_report_a_deleted_topic_as_lost() {
    let mut cluster = filled(Cluster::start(3, &[]), &[]);
    cluster.node(3).stop();
    cluster.node(1).process().until_success("topic delete orders --yes");
    let directory = cluster.node(3).directory().to_owned();
    delete_marks(&directory);
    fs::remove_dir_all(directory.join(METADATA_LOG)).unwrap();
    cluster.node(3).start();
    until("its log is deleted", || {
        !directory.join("orders-0").exists() && files_ending(&directory, "-stray").is_empty()
    });
    cluster.until_healthy();
}

#[test]
fn health_fails_until_a_voter_with_an_empty_disk_votes_again() {
    let mut cluster = Cluster::listed(3, &[]);
    cluster.start_all();
    cluster.until_voters(&[1, 2, 3]);
    let leader = quorum(&mut cluster.connect()).leader_id.0;
    let mut connection = cluster.node(leader).connect();
    let node = cluster.node(leader % 3 + 1);
    node.stop();
    fs::remove_dir_all(node.directory()).unwrap();
    node.start();
    until("a healthy cluster", || node.process().succeeds("cluster health"));
    assert!(!node.wants_vote(), "it is still a candidate");
    assert_eq!(quorum(&mut connection).current_voters.len(), 3);
}
