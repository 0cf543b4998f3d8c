//! How many replicas must be in sync for a write with `acks=all`.

use crate::metadata::image::{PartitionImage, TopicImage};

/// With this many replicas a topic survives the loss of one broker while another restarts.
pub const SAFE_REPLICATION_FACTOR: usize = 3;

/// A topic's `min.insync.replicas`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MinInSync {
    Fixed(usize),
    /// Nobody has set it: 2 for a partition with three or more replicas, and otherwise 1.
    ByReplicas,
}

impl MinInSync {
    /// The value for a partition with this many replicas.
    pub fn with_replicas(self, replicas: usize) -> usize {
        match self {
            Self::Fixed(count) => count,
            Self::ByReplicas if replicas >= SAFE_REPLICATION_FACTOR => 2,
            Self::ByReplicas => 1,
        }
    }

    /// The value for a partition. Replicas that are still being added do not count, so that a
    /// partition takes writes while it grows.
    pub fn of(self, partition: &PartitionImage) -> usize {
        self.with_replicas(established_replicas(partition))
    }

    /// The lowest value among a topic's partitions.
    pub fn of_topic(self, topic: &TopicImage) -> usize {
        self.with_replicas(fewest_replicas(topic))
    }
}

fn established_replicas(partition: &PartitionImage) -> usize {
    partition.replicas.len().saturating_sub(partition.adding_replicas.len())
}

pub(super) fn fewest_replicas(topic: &TopicImage) -> usize {
    topic.partitions().map(|(_, it)| established_replicas(it)).min().unwrap_or(0)
}

/// Returns the effective `min.insync.replicas` of a partition: at least one, and at most the number
/// of replicas, because otherwise no producer could write to it.
pub fn min_in_sync(min_insync_replicas: usize, replicas: usize) -> usize {
    min_insync_replicas.clamp(1, replicas.max(1))
}
