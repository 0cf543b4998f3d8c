//! Requests offsets from partition leaders, by position or by time.

use std::collections::BTreeMap;

use milena_protocol::api::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsTopic,
};
use milena_protocol::api::offset_for_leader_epoch::{
    OffsetForLeaderEpochPartition, OffsetForLeaderEpochRequest, OffsetForLeaderEpochTopic,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp};

use crate::client::Client;
use crate::error::{ClientError, Refused};

/// Which records a consumer returns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// All records up to the high watermark.
    ReadUncommitted,
    /// Only records that are non-transactional or belong to a committed transaction.
    #[default]
    ReadCommitted,
}

impl Isolation {
    /// Returns the wire value of the isolation level.
    pub const fn number(self) -> i8 {
        match self {
            Self::ReadUncommitted => 0,
            Self::ReadCommitted => 1,
        }
    }
}

/// Which offset to look up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OffsetSpec {
    /// The first available record.
    Earliest,
    /// The end of the records that may be read.
    Latest,
    /// The record with the highest timestamp (KIP-734).
    MaxTimestamp,
    /// The first record on the broker's local disk (KIP-405).
    EarliestLocal,
    /// The last record in remote storage (KIP-1005).
    LatestTiered,
    /// The first record with this timestamp or a later one.
    Time(Timestamp),
}

impl OffsetSpec {
    /// Returns the wire value of the timestamp; negative values stand for special positions.
    pub const fn timestamp(self) -> Timestamp {
        match self {
            Self::Latest => Timestamp(-1),
            Self::Earliest => Timestamp(-2),
            Self::MaxTimestamp => Timestamp(-3),
            Self::EarliestLocal => Timestamp(-4),
            Self::LatestTiered => Timestamp(-5),
            Self::Time(timestamp) => timestamp,
        }
    }
}

/// The result of an offset lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FoundOffset {
    /// The offset; −1 if there is no such record.
    pub offset: Offset,
    /// The record's timestamp; −1 if the offset is not that of a record.
    pub timestamp: Timestamp,
    /// The leader epoch of the record; −1 if unknown.
    pub leader_epoch: LeaderEpoch,
}

/// Looks up one offset at the partition's leader.
pub(crate) async fn look_up_offset(
    client: &Client,
    topic: &str,
    partition: PartitionIndex,
    spec: OffsetSpec,
    isolation: Isolation,
) -> Result<FoundOffset, ClientError> {
    let leader = client.leader(topic, partition).await?;
    let request = request(std::iter::once((topic, partition, leader.epoch, spec)), isolation);
    let response = leader.connection.ask(&request).await?;
    let reply = response.topics.first().and_then(|topic| topic.partitions.first());
    let reply = reply.ok_or_else(|| missing().of(format!("offsets of {topic} {partition}")))?;
    read(topic, reply)
}

/// Returns where the records of a leader epoch and of earlier ones end, if the leader knows.
pub(crate) async fn look_up_epoch_end(
    client: &Client,
    topic: &str,
    partition: PartitionIndex,
    leader_epoch: LeaderEpoch,
) -> Result<Option<Offset>, ClientError> {
    let leader = client.leader(topic, partition).await?;
    // This fails while a new leader does not know yet where its committed records end.
    look_up_offset(client, topic, partition, OffsetSpec::Latest, Isolation::ReadUncommitted)
        .await?;
    let current_leader_epoch = leader.epoch;
    let partitions =
        vec![OffsetForLeaderEpochPartition { partition, current_leader_epoch, leader_epoch }];
    let topics = vec![OffsetForLeaderEpochTopic { topic: topic.into(), partitions }];
    let request = OffsetForLeaderEpochRequest { replica_id: NodeId::NONE, topics };
    let response = leader.connection.ask(&request).await?;
    let what = || format!("leader epochs of {topic} {partition}");
    let reply = response.topics.first().and_then(|topic| topic.partitions.first());
    let reply = reply.ok_or_else(|| missing().of(what()))?;
    Refused::check(reply.error_code, None).map_err(|rejected| rejected.of(what()))?;
    Ok(Some(reply.end_offset).filter(|end| *end >= Offset::ZERO))
}

pub(crate) fn missing() -> Refused {
    let message = Some("it is missing from the broker's response".to_owned());
    Refused { code: ErrorCode::UNKNOWN_SERVER_ERROR, message }
}

pub(crate) fn request<'a>(
    lookups: impl Iterator<Item = (&'a str, PartitionIndex, LeaderEpoch, OffsetSpec)>,
    isolation: Isolation,
) -> ListOffsetsRequest {
    let mut topics: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for (topic, partition_index, current_leader_epoch, spec) in lookups {
        let timestamp = spec.timestamp();
        let partition = ListOffsetsPartition { partition_index, current_leader_epoch, timestamp };
        topics.entry(topic).or_default().push(partition);
    }
    let topic = |(name, partitions): (&str, _)| ListOffsetsTopic { name: name.into(), partitions };
    ListOffsetsRequest {
        replica_id: NodeId::NONE,
        isolation_level: isolation.number(),
        topics: topics.into_iter().map(topic).collect(),
        ..Default::default()
    }
}

pub(crate) fn read(
    topic: &str,
    response: &ListOffsetsPartitionResponse,
) -> Result<FoundOffset, ClientError> {
    let what = || format!("offsets of {topic} {}", response.partition_index);
    Refused::check(response.error_code, None).map_err(|rejected| rejected.of(what()))?;
    Ok(FoundOffset {
        offset: response.offset,
        timestamp: response.timestamp,
        leader_epoch: response.leader_epoch,
    })
}
