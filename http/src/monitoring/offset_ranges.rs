//! First and end offsets of partitions, for pages and metrics that cannot wait for a failover.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_admin::offsets::{OffsetRange, ranges_at_leaders};
use milena_broker::api::Broker;
use milena_client::admin::TopicPartition;
use milena_client::consumer::Isolation;
use milena_protocol::api::metadata::MetadataTopic;
use milena_protocol::ids::{NodeId, Offset, PartitionIndex};

use super::group_lag::local_range;
use crate::context::node_identity::node_admin;

/// The first and end offsets of partitions.
pub struct OffsetRanges;

impl OffsetRanges {
    /// Returns the offsets of partitions, from local replicas or else from the leaders that respond
    /// within `limit`.
    pub async fn of(
        broker: &Arc<Broker>,
        partitions: Vec<TopicPartition>,
        limit: Duration,
    ) -> BTreeMap<TopicPartition, OffsetRange> {
        let (image, isolation) = (broker.metadata.image_owned(), Isolation::ReadUncommitted);
        let mut ranges = BTreeMap::new();
        let mut by_leader: BTreeMap<NodeId, Vec<TopicPartition>> = BTreeMap::new();
        for partition in partitions {
            let Some(topic) = image.topic(&partition.0) else { continue };
            if let Ok(local) = broker.replicas.hosting(&topic.id(), partition.1) {
                ranges.insert(partition, local_range(&local, isolation));
            } else if let Some(known) = topic.partition(partition.1) {
                by_leader.entry(known.leader).or_default().push(partition);
            }
        }
        by_leader.remove(&broker.node_id);
        ranges.extend(ranges_at_leaders(&node_admin(broker), by_leader, isolation, limit).await);
        ranges
    }

    /// As [`OffsetRanges::of`], for partitions of one topic.
    pub async fn of_topic(
        broker: &Arc<Broker>,
        topic: &MetadataTopic,
        partitions: impl Iterator<Item = PartitionIndex>,
        limit: Duration,
    ) -> BTreeMap<PartitionIndex, (Offset, Offset)> {
        let name = topic.name.as_deref().unwrap_or_default();
        let partitions = partitions.map(|index| (name.to_owned(), index)).collect();
        let ranges = Self::of(broker, partitions, limit).await.into_iter();
        ranges.map(|((_, index), range)| (index, (range.first, range.end))).collect()
    }
}
