//! First and end offsets of partitions, for pages and metrics that cannot wait for a failover.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use milena_client::admin::TopicPartition;
use milena_client::consumer::Isolation;
use milena_protocol::api::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, Timestamp};
use milena_reports::lag::OffsetRange;
use tokio::time::timeout;

use super::group_lag::local_range;
use crate::broker::Broker;

/// The special timestamps for the first offset and the end offset.
const EARLIEST: Timestamp = Timestamp(-2);
pub(crate) const LATEST: Timestamp = Timestamp(-1);
/// The special timestamp for the record with the largest timestamp.
pub(crate) const LARGEST: Timestamp = Timestamp(-3);
/// The newest version of ListOffsets that they need.
const VERSION: i16 = 7;

/// The offsets of the partitions for which they could be determined.
pub type Ranges = BTreeMap<TopicPartition, OffsetRange>;
type LeaderRanges = BTreeMap<TopicPartition, Option<OffsetRange>>;

/// Looks up the first and end offsets of partitions, with this node's identity.
pub struct OffsetRanges;

impl OffsetRanges {
    /// Returns the offsets from local replicas, or else from the leaders that respond within
    /// `limit`. A follower learns the end offset slightly later than its leader.
    pub async fn of(broker: &Broker, partitions: Vec<TopicPartition>, limit: Duration) -> Ranges {
        let image = broker.metadata.image_owned();
        let (mut ranges, mut remote) = (Ranges::new(), Vec::new());
        for partition in partitions {
            let Some(topic) = image.topic(&partition.0) else { continue };
            if let Ok(local) = broker.replicas.hosting(&topic.id(), partition.1) {
                ranges.insert(partition, local_range(&local, Isolation::ReadUncommitted));
            } else {
                remote.push(partition);
            }
        }
        ranges.extend(Self::at_leaders(broker, remote, limit).await);
        ranges
    }

    /// Returns the offsets from the leaders that respond within `limit`.
    pub async fn at_leaders(
        broker: &Broker,
        partitions: Vec<TopicPartition>,
        limit: Duration,
    ) -> Ranges {
        let responses = Self::leader_responses(broker, partitions, limit).await.into_iter();
        responses.filter_map(|(partition, range)| Some((partition, range?))).collect()
    }

    /// As [`OffsetRanges::at_leaders`], with `None` where a leader responds but gives no end
    /// offset, as a new one may (KIP-207).
    pub async fn leader_responses(
        broker: &Broker,
        mut partitions: Vec<TopicPartition>,
        limit: Duration,
    ) -> LeaderRanges {
        partitions.sort();
        partitions.dedup();
        let image = broker.metadata.image_owned();
        let mut ranges = LeaderRanges::new();
        let mut by_leader: BTreeMap<NodeId, Vec<TopicPartition>> = BTreeMap::new();
        for partition in partitions {
            let Some(topic) = image.topic(&partition.0) else { continue };
            let leader = topic.partition(partition.1).map_or(NodeId::NONE, |it| it.leader);
            if leader == broker.node_id {
                if let Ok(local) = broker.replicas.leading(&topic.id(), partition.1) {
                    let range = || local_range(&local, Isolation::ReadUncommitted);
                    ranges.insert(partition, (!local.is_catching_up()).then(range));
                }
            } else if leader != NodeId::NONE {
                by_leader.entry(leader).or_default().push(partition);
            }
        }
        let mut requests = Vec::new();
        for (leader, partitions) in &by_leader {
            requests.push(timeout(limit, request_ranges(broker, *leader, partitions)));
        }
        ranges.extend(join_all(requests).await.into_iter().flatten().flatten());
        ranges
    }
}

async fn request_ranges(
    broker: &Broker,
    leader: NodeId,
    partitions: &[TopicPartition],
) -> LeaderRanges {
    // In this order, so that the first offset cannot overtake the end offset.
    let firsts = request_offsets(broker, leader, partitions, EARLIEST).await;
    let ends = request_offsets(broker, leader, partitions, LATEST).await;
    let ranges = firsts.into_iter().map(|(partition, (first, _))| {
        let range = ends.get(&partition).map(|&(end, _)| OffsetRange { first, end });
        (partition, range)
    });
    ranges.collect()
}

/// Returns the offset and the timestamp that a leader finds in each partition.
pub(crate) async fn request_offsets(
    broker: &Broker,
    leader: NodeId,
    partitions: &[TopicPartition],
    timestamp: Timestamp,
) -> BTreeMap<TopicPartition, (Offset, Timestamp)> {
    let mut request = ListOffsetsRequest { replica_id: NodeId::NONE, ..Default::default() };
    for of_topic in partitions.chunk_by(|a, b| a.0 == b.0) {
        let Some((name, _)) = of_topic.first() else { continue };
        let partitions = of_topic.iter().map(|(_, index)| ListOffsetsPartition {
            partition_index: *index,
            current_leader_epoch: LeaderEpoch::NONE,
            timestamp,
        });
        let (name, partitions) = (name.as_str().into(), partitions.collect());
        request.topics.push(ListOffsetsTopic { name, partitions });
    }
    let response = broker.peers.questions.send(leader, &request, VERSION).await;
    let mut offsets = BTreeMap::new();
    for topic in response.into_iter().flat_map(|response| response.topics) {
        let found = topic.partitions.iter().filter(|partition| partition.error_code.is_none());
        for it in found {
            offsets.insert((topic.name.to_string(), it.partition_index), (it.offset, it.timestamp));
        }
    }
    offsets
}
