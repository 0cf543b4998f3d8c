//! The log that is being opened.

use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::{Offset, PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;

use crate::config::LogConfig;
use crate::environment::checkpoint_store::LogCheckpoints;
use crate::marks::StoredMarks;

/// Which log to open.
pub(crate) struct RecoveryTarget {
    pub(crate) topic: Arc<str>,
    pub(crate) topic_id: Uuid,
    pub(crate) partition: PartitionIndex,
    pub(crate) directory: Arc<Path>,
    pub(crate) config: LogConfig,
    pub(crate) marks: LogCheckpoints,
    pub(crate) stored: StoredMarks,
    pub(crate) is_new: bool,
    /// Whether it is the future log of a move between directories.
    pub(crate) is_copy: bool,
    /// Whether `directory` is a symbolic link.
    pub(crate) is_link: bool,
    /// What was repaired so far.
    pub(crate) repairs: Vec<String>,
}

impl RecoveryTarget {
    pub(super) fn id(&self) -> TopicIdPartition {
        TopicIdPartition::new(self.topic_id, self.partition)
    }

    /// The offset below which the log is known to have had every record.
    pub(super) fn proven_end(&self) -> Offset {
        let tail = self.marks.tail.filter(|mark| mark.topic_id == self.topic_id);
        let ends = [
            self.stored.highest().map(|mark| mark.end),
            self.marks.recovery_point,
            tail.map(|mark| mark.offset),
        ];
        ends.into_iter().flatten().max().unwrap_or(Offset::ZERO)
    }

    /// Whether compaction may have left gaps.
    pub(super) fn is_compacted(&self) -> bool {
        self.config.cleanup.compact || self.marks.first_dirty.is_some()
    }
}
