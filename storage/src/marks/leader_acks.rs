//! The mark of a log whose leader has acknowledged records before they were committed.
//!
//! It is a durable mark in a slot of its own, whose partition has the sign bit set. Its epoch is
//! the leader's, and its position is 1 while a possible loss waits to be reported.

use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex};
use milena_protocol::partition::TopicIdPartition;

use super::mark::LogMark;

/// A leader's use of `acks=1`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaderAcks {
    /// The last leader epoch with such records.
    pub(crate) epoch: LeaderEpoch,
    /// Whether unsynced writes were lost in that epoch, and the log has not reported it yet.
    pub(crate) may_be_lost: bool,
}

impl LeaderAcks {
    /// The key of the slot for a log.
    pub(super) fn key(log: TopicIdPartition) -> TopicIdPartition {
        TopicIdPartition::new(log.topic_id, PartitionIndex(log.partition.0 | i32::MIN))
    }

    /// The log whose slot has this key, if it is such a slot.
    pub(super) fn log_of(key: TopicIdPartition) -> Option<TopicIdPartition> {
        let log = TopicIdPartition::new(key.topic_id, PartitionIndex(key.partition.0 & i32::MAX));
        // The seal and the sync journal have the partitions -2 and -1.
        (key.partition.0 < -2).then_some(log)
    }

    pub(super) fn from_mark(mark: LogMark) -> Self {
        Self { epoch: mark.epoch, may_be_lost: mark.position != 0 }
    }

    pub(super) fn as_mark(self) -> LogMark {
        LogMark {
            segment: Offset::ZERO,
            position: self.may_be_lost.into(),
            end: Offset::ZERO,
            epoch: self.epoch,
            epoch_start: Offset::ZERO,
            committed: Offset::ZERO,
            followed_epoch: LeaderEpoch::NONE,
        }
    }
}
