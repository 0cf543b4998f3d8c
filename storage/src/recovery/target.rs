//! The log that is being opened.

use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;

use super::verdict::recorded::RecordedOffsets;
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
    pub(crate) checkpoints: LogCheckpoints,
    pub(crate) marks: StoredMarks,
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

    pub(super) fn recorded(&self) -> RecordedOffsets {
        RecordedOffsets::new(self.topic_id, &self.checkpoints, self.marks)
    }

    /// Whether compaction may have left gaps.
    pub(super) fn is_compacted(&self) -> bool {
        self.config.cleanup.compact || self.checkpoints.first_dirty.is_some()
    }
}
