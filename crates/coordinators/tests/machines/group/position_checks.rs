//! Committed offsets without a leader epoch, after their partition has got a new leader.

use std::sync::Arc;

use milena_cluster::coordinator::ProducerIdentity;
use milena_coordinators::group::{
    GroupRequest, GroupRequestContext, GroupSettings, LogEnds, OffsetCheck, Reply,
    UncheckedPositions,
};
use milena_protocol::api::offset_fetch::OffsetFetchRequestGroup;
use milena_protocol::api::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use milena_protocol::ids::{
    LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerEpoch, ProducerId,
};
use milena_protocol::metadata_record::{MetadataRecord, PartitionRecord};
use milena_protocol::partition::TopicIdPartition;

use super::requests::commit_request;
use super::world::{CoordinatorFixture, GROUP};
use crate::consumer_topics::{Topics, incarnation};

/// The end of the log in leader epoch 0.
const LOG_END: i64 = 100;
const PRODUCER: ProducerIdentity = ProducerIdentity { id: ProducerId(7), epoch: ProducerEpoch(0) };

impl CoordinatorFixture {
    pub fn unchecked(&mut self) -> UncheckedPositions {
        self.ask(GroupRequest::ListUnchecked).try_into().unwrap()
    }
}

fn commit(world: &mut CoordinatorFixture, offset: i64) {
    let mut request = commit_request("", -1, "t", &[(0, offset)]);
    request.topics[0].topic_id = incarnation("t", 0);
    let partition = TopicIdPartition::new(incarnation("t", 0), PartitionIndex(0));
    let log_ends = LogEnds::from([(partition, (LeaderEpoch(0), Offset(LOG_END)))]);
    let caller = GroupRequestContext { version: 9, log_ends, ..Default::default() };
    world.ask(GroupRequest::Commit(caller, request));
}

fn commit_in_transaction(world: &mut CoordinatorFixture, offset: i64) {
    let partitions = vec![TxnOffsetCommitRequestPartition {
        partition_index: PartitionIndex(0),
        committed_offset: Offset(offset),
        ..Default::default()
    }];
    let topic_id = incarnation("t", 0);
    let request = TxnOffsetCommitRequest {
        group_id: GROUP.into(),
        producer_id: PRODUCER.id,
        producer_epoch: PRODUCER.epoch,
        generation_id: -1,
        topics: vec![TxnOffsetCommitRequestTopic { name: "t".into(), topic_id, partitions }],
        ..Default::default()
    };
    let caller = GroupRequestContext { version: 5, ..Default::default() };
    world.ask(GroupRequest::CommitInTransaction(caller, request));
}

/// Returns a coordinator that has loaded a commit of leader epoch 0, and is in epoch 1.
fn after_an_election(offset: i64) -> CoordinatorFixture {
    let mut world = CoordinatorFixture::with_topics(GroupSettings::default(), &[("t", 1)]);
    commit(&mut world, offset);
    let mut topics = Topics::new(&[("t", 1)]);
    topics.replay(MetadataRecord::Partition(PartitionRecord {
        partition_id: PartitionIndex(0),
        topic_id: incarnation("t", 0),
        replicas: vec![NodeId(1)],
        isr: vec![NodeId(1)],
        leader: NodeId(1),
        leader_epoch: LeaderEpoch(1),
        partition_epoch: 1,
        ..Default::default()
    }));
    world.topics = Arc::new(topics.image);
    world.crash();
    world
}

/// Returns the offset, or `None` if it needs a check.
fn fetch(world: &mut CoordinatorFixture) -> Option<i64> {
    let all =
        OffsetFetchRequestGroup { group_id: GROUP.into(), topics: None, ..Default::default() };
    let Reply::Fetch(group) = world.ask(GroupRequest::FetchChecked(all, false)) else {
        return None;
    };
    let found = &group.topics[0].partitions[0];
    assert_eq!(found.committed_leader_epoch, LeaderEpoch::NONE);
    Some(found.committed_offset.0)
}

/// Finishes the checks with this end of epoch 0, and returns the number of losses.
fn finish(world: &mut CoordinatorFixture, checks: Vec<OffsetCheck>, end: i64) -> usize {
    let ends = checks.into_iter().map(|check| (check, Offset(end))).collect();
    let Reply::Lost(lost) = world.ask(GroupRequest::FinishChecks(ends)) else { panic!() };
    lost.len()
}

/// Returns the first lost offsets that a new coordinator lists.
fn stored_setbacks(world: &mut CoordinatorFixture) -> Vec<i64> {
    world.crash();
    world.unchecked().setbacks.iter().map(|it| it.to.0).collect()
}

#[test]
fn an_offset_is_set_back_only_if_its_epoch_ends_below_it() {
    for (end, losses, expected) in [(77, 1, 77), (0, 1, 0), (90, 0, 90), (95, 0, 90), (-1, 0, 90)] {
        let mut world = after_an_election(90);
        assert_eq!(fetch(&mut world), None);
        let checks = world.unchecked().offsets;
        assert_eq!(finish(&mut world, checks.clone(), end), losses, "{end}");
        assert_eq!(finish(&mut world, checks, end), 0, "a loss is reported once");
        assert_eq!(fetch(&mut world), Some(expected));
    }
}

#[test]
fn a_commit_beyond_the_log_end_is_never_checked() {
    assert_eq!(fetch(&mut after_an_election(LOG_END + 1)), Some(LOG_END + 1));
}

#[test]
fn a_commit_before_the_check_stays_and_does_not_hide_the_loss() {
    let mut world = after_an_election(90);
    commit(&mut world, 300);
    let checks = world.unchecked().offsets;
    assert_eq!(finish(&mut world, checks, 77), 1);
    assert_eq!(fetch(&mut world), Some(300));
    assert_eq!(world.unchecked().offsets, []);
    assert_eq!(stored_setbacks(&mut world), [77]);
}

#[test]
fn the_next_coordinator_knows_of_a_setback_after_further_commits() {
    let mut world = after_an_election(90);
    let checks = world.unchecked().offsets;
    finish(&mut world, checks, 77);
    commit(&mut world, 80);
    assert_eq!(stored_setbacks(&mut world), [77]);
}

#[test]
fn a_setback_waits_for_the_end_of_a_transaction_with_an_offset() {
    for (is_commit, expected) in [(true, 120), (false, 90)] {
        let mut world = after_an_election(100);
        commit_in_transaction(&mut world, 120);
        let checks = world.unchecked().offsets;
        assert_eq!(finish(&mut world, checks, 90), 0, "the transaction is open");
        world.decide(PRODUCER, is_commit);
        let checks = world.unchecked().offsets;
        assert_eq!(finish(&mut world, checks, 90), 1, "the loss is still reported");
        assert_eq!(fetch(&mut world), Some(expected));
        assert_eq!(world.unchecked().offsets, []);
    }
}
