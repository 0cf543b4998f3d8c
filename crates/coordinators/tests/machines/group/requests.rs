//! Requests that the tests of several kinds of groups send.

use milena_protocol::api::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use milena_protocol::api::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use milena_protocol::api::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatSubtopology, StreamsGroupHeartbeatTopology,
};
use milena_protocol::ids::{Offset, PartitionIndex};

use super::world::GROUP;

/// Commits pairs of partition and offset.
pub fn commit_request(
    member: &str,
    generation: i32,
    topic: &str,
    offsets: &[(i32, i64)],
) -> OffsetCommitRequest {
    let partition = |&(index, offset): &(i32, i64)| OffsetCommitRequestPartition {
        partition_index: PartitionIndex(index),
        committed_offset: Offset(offset),
        ..Default::default()
    };
    let partitions = offsets.iter().map(partition).collect();
    let topic = OffsetCommitRequestTopic { name: topic.into(), partitions, ..Default::default() };
    OffsetCommitRequest {
        group_id: GROUP.into(),
        generation_id_or_member_epoch: generation,
        member_id: member.into(),
        topics: vec![topic],
        ..Default::default()
    }
}

/// A heartbeat of the only member of a consumer group, which joins with epoch 0.
pub fn consumer_request(member_epoch: i32, topics: &[&str]) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: "m".into(),
        member_epoch,
        rebalance_timeout_ms: 30_000,
        subscribed_topic_names: Some(topics.iter().map(|name| (*name).into()).collect()),
        topic_partitions: (member_epoch == 0).then(Vec::new),
        ..Default::default()
    }
}

/// The same for a streams group.
pub fn streams_request(member_epoch: i32, topic: &str) -> StreamsGroupHeartbeatRequest {
    let subtopologies = vec![StreamsGroupHeartbeatSubtopology {
        subtopology_id: "0".into(),
        source_topics: vec![topic.into()],
        ..Default::default()
    }];
    let joins = member_epoch == 0;
    StreamsGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: "m".into(),
        member_epoch,
        rebalance_timeout_ms: 30_000,
        topology: joins.then_some(StreamsGroupHeartbeatTopology { epoch: 0, subtopologies }),
        active_tasks: joins.then(Vec::new),
        standby_tasks: joins.then(Vec::new),
        warmup_tasks: joins.then(Vec::new),
        process_id: Some("process".into()),
        ..Default::default()
    }
}
