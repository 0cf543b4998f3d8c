//! Group members over a raw connection, for tests of the coordinator.

use std::ops::Range;

use bytes::Bytes;
use milena_protocol::api::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use milena_protocol::api::find_coordinator::FindCoordinatorRequest;
use milena_protocol::api::init_producer_id::InitProducerIdRequest;
use milena_protocol::api::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use milena_protocol::api::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use milena_protocol::api::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use milena_protocol::api::share_group_heartbeat::ShareGroupHeartbeatRequest;
use milena_protocol::api::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use milena_protocol::codec::Writer;
use milena_protocol::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolAssignmentTopicPartition,
    ConsumerProtocolSubscription,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, ProducerEpoch, ProducerId};
use milena_protocol::message::Message;

use crate::poll::until;
use crate::process::Connection;
use crate::process::broker::{batch_with, produce_in_transaction, transactional_options};

/// The setting that makes rebalances start immediately.
pub const NO_DELAY: &str = "group.initial.rebalance.delay.ms=0";

/// The id and epoch of a producer, as its coordinator knows them.
pub type KnownProducer = (ProducerId, ProducerEpoch);

/// Looks up the coordinator of a group (key type 0) or a transactional id (1), which creates its
/// internal topic.
pub fn find(connection: &mut Connection, key: &str, key_type: i8) {
    let coordinator_keys = vec![key.into()];
    let request = FindCoordinatorRequest { key_type, coordinator_keys, ..Default::default() };
    assert!(connection.ask(&request, 6).coordinators[0].error_code.is_none());
}

/// Commits an offset of a partition, as a member or, with an empty member id and −1, without
/// membership.
pub fn commit(
    connection: &mut Connection,
    group: &str,
    (topic, partition, offset): (&str, i32, i64),
    member: (&str, i32),
) {
    commit_each(connection, group, (topic, partition..partition + 1, offset), member);
}

/// Commits the same offset of several partitions.
pub fn commit_each(
    connection: &mut Connection,
    group: &str,
    offsets: (&str, Range<i32>, i64),
    member: (&str, i32),
) {
    let response = connection.ask(&commit_request(group, offsets, member), 9);
    assert!(response.topics[0].partitions.iter().all(|one| one.error_code.is_none()));
}

pub fn commit_request(
    group: &str,
    (topic, partitions, offset): (&str, Range<i32>, i64),
    (member, epoch): (&str, i32),
) -> OffsetCommitRequest {
    let partition = |index| OffsetCommitRequestPartition {
        partition_index: PartitionIndex(index),
        committed_offset: Offset(offset),
        ..Default::default()
    };
    OffsetCommitRequest {
        group_id: group.into(),
        member_id: member.into(),
        generation_id_or_member_epoch: epoch,
        topics: vec![OffsetCommitRequestTopic {
            name: topic.into(),
            partitions: partitions.map(partition).collect(),
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// Returns the committed offset of partition 0, or −1. `None` if this node is not the coordinator.
pub fn committed_offset(connection: &mut Connection, group: &str, topic: &str) -> Option<i64> {
    let (name, partition_indexes) = (topic.into(), vec![PartitionIndex(0)]);
    let topics =
        Some(vec![OffsetFetchRequestTopics { name, partition_indexes, ..Default::default() }]);
    let group = OffsetFetchRequestGroup { group_id: group.into(), topics, ..Default::default() };
    let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };
    let response = connection.ask(&request, 8).groups.remove(0);
    let found = response.topics.first().filter(|_| response.error_code.is_none())?;
    found.partitions.first().map(|partition| partition.committed_offset.0)
}

/// Commits an offset without membership.
pub fn commit_without_membership(connection: &mut Connection, group: &str, to: (&str, i32, i64)) {
    find(connection, group, 0);
    commit(connection, group, to, ("", -1));
}

fn versioned<M: Message>(message: &M, version: i16) -> Bytes {
    let mut writer = Writer::new();
    writer.plain().extend_from_slice(&version.to_be_bytes());
    message.write(&mut writer, version);
    writer.into_bytes().expect("it can be written")
}

/// Joins a classic group as its only, static member, which reads all partitions of a topic. Returns
/// the member id.
pub fn join_classic(
    connection: &mut Connection,
    group: &str,
    instance: &str,
    (topic, partitions): (&str, i32),
) -> String {
    find(connection, group, 0);
    let subscription =
        ConsumerProtocolSubscription { topics: vec![topic.into()], ..Default::default() };
    let join = JoinGroupRequest {
        group_id: group.into(),
        session_timeout_ms: 30_000,
        rebalance_timeout_ms: 30_000,
        group_instance_id: Some(instance.into()),
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "range".into(),
            metadata: versioned(&subscription, 1),
        }],
        ..Default::default()
    };
    let joined = connection.ask(&join, 9);
    assert_eq!(joined.error_code, ErrorCode::NONE);
    let assigned = ConsumerProtocolAssignmentTopicPartition {
        topic: topic.into(),
        partitions: (0..partitions).map(PartitionIndex).collect(),
    };
    let assignment =
        ConsumerProtocolAssignment { assigned_partitions: vec![assigned], ..Default::default() };
    let sync = SyncGroupRequest {
        group_id: group.into(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        group_instance_id: Some(instance.into()),
        protocol_type: Some("consumer".into()),
        protocol_name: Some("range".into()),
        assignments: vec![SyncGroupRequestAssignment {
            member_id: joined.member_id.clone(),
            assignment: versioned(&assignment, 1),
        }],
    };
    assert_eq!(connection.ask(&sync, 5).error_code, ErrorCode::NONE);
    joined.member_id.to_string()
}

/// Joins a consumer group as its only member, which reads a topic.
pub fn join_consumers(
    connection: &mut Connection,
    group: &str,
    member: &str,
    topic: &str,
) -> ConsumerGroupHeartbeatResponse {
    find(connection, group, 0);
    let response = connection.ask(&first_heartbeat(group, member, &[topic]), 1);
    assert_eq!(response.error_code, ErrorCode::NONE);
    response
}

/// Builds the heartbeat with which a member joins a consumer group.
pub fn first_heartbeat(
    group: &str,
    member: &str,
    topics: &[&str],
) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: member.into(),
        rebalance_timeout_ms: 30_000,
        subscribed_topic_names: Some(topics.iter().map(|topic| (*topic).into()).collect()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    }
}

/// Joins a share group as `member`, and waits until it has partitions of the topic.
pub fn join_share_group(connection: &mut Connection, group: &str, topic: &str) {
    let mut heartbeat = ShareGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: "member".into(),
        subscribed_topic_names: Some(vec![topic.into()]),
        ..Default::default()
    };
    until("an assignment", || {
        let response = connection.ask(&heartbeat, 1);
        heartbeat.member_epoch = response.member_epoch;
        response.assignment.is_some_and(|it| !it.topic_partitions.is_empty())
    });
}

/// Writes a record to partition 0 of a topic in a transaction that stays open.
pub fn write_in_open_transaction(connection: &mut Connection, id: &str, topic: &str, at: i64) {
    let (producer, epoch) = init_producer(connection, id);
    let batch = batch_with(transactional_options(producer.0, epoch.0, 0), &[at]);
    assert_eq!(produce_in_transaction(connection, (id, topic), batch, 12), ErrorCode::NONE);
}

/// Initialises a transactional producer, which aborts its open transaction.
pub fn init_producer(connection: &mut Connection, id: &str) -> KnownProducer {
    init_with_timeout(connection, id, 60_000)
}

pub fn init_with_timeout(connection: &mut Connection, id: &str, timeout_ms: i32) -> KnownProducer {
    find(connection, id, 1);
    let request = InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: timeout_ms,
        ..Default::default()
    };
    let response = connection.ask(&request, 5);
    assert_eq!(response.error_code, ErrorCode::NONE);
    (response.producer_id, response.producer_epoch)
}
