//! The replication state of one partition.

use milena_cluster::configs;
use milena_cluster::metadata::image::PartitionImage;
use milena_protocol::ids::{NodeId, PartitionIndex};

/// The replicas of a partition, and how many are in sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionHealth {
    pub has_leader: bool,
    /// The number of replicas, including those that a reassignment adds.
    pub replicas: usize,
    /// How many replicas a reassignment is adding. They need not be in sync until it completes
    /// (KIP-455).
    pub adding: usize,
    pub in_sync: usize,
    /// `min.insync.replicas`.
    pub min_in_sync: usize,
    /// Whether it is being reassigned.
    pub is_moving: bool,
}

impl PartitionHealth {
    pub fn of(partition: &PartitionImage, min_in_sync: usize) -> Self {
        Self {
            has_leader: partition.leader != NodeId::NONE,
            replicas: partition.replicas.len(),
            adding: partition.adding_replicas.len(),
            in_sync: partition.isr.len(),
            min_in_sync,
            is_moving: partition.is_reassigning(),
        }
    }

    /// The number of replicas that should be in sync.
    pub fn expected_in_sync(&self) -> usize {
        self.replicas.saturating_sub(self.adding)
    }

    pub fn is_under_replicated(&self) -> bool {
        self.in_sync < self.expected_in_sync()
    }

    /// Whether writes with acks=all are rejected.
    pub fn is_under_min_isr(&self) -> bool {
        self.in_sync < self.required_in_sync()
    }

    /// Whether writes with acks=all would be rejected after the loss of one more replica.
    pub fn is_at_min_isr(&self) -> bool {
        self.in_sync == self.required_in_sync()
    }

    /// The number of in-sync replicas that acks=all requires, capped at the number of replicas.
    fn required_in_sync(&self) -> usize {
        configs::min_in_sync(self.min_in_sync, self.replicas)
    }
}

#[derive(Clone, Copy, Debug)]
pub struct PartitionState<'a> {
    pub index: PartitionIndex,
    pub leader: Option<NodeId>,
    /// All replicas, including those that a reassignment adds.
    pub replicas: &'a [NodeId],
    pub in_sync: &'a [NodeId],
    /// The replicas that a reassignment adds.
    pub adding: &'a [NodeId],
    pub is_reassigning: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn min_insync_replicas_is_capped_at_the_replication_factor() {
        let single = PartitionHealth {
            has_leader: true,
            replicas: 1,
            adding: 0,
            in_sync: 1,
            min_in_sync: 3,
            is_moving: false,
        };
        assert!(!single.is_under_min_isr() && single.is_at_min_isr());
        assert!(!single.is_under_replicated());
        let emptied = PartitionHealth { in_sync: 0, min_in_sync: 0, ..single };
        assert!(emptied.is_under_min_isr() && !emptied.is_at_min_isr());
    }
}
