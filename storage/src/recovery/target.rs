//! The log that is being opened.

use std::path::Path;
use std::sync::Arc;

use milena_protocol::ids::{PartitionIndex, Uuid};

use crate::config::LogConfig;
use crate::environment::checkpoint_store::LogCheckpoints;

/// Which log to open.
pub(crate) struct RecoveryTarget {
    pub(crate) topic: Arc<str>,
    pub(crate) topic_id: Uuid,
    pub(crate) partition: PartitionIndex,
    pub(crate) directory: Arc<Path>,
    pub(crate) config: LogConfig,
    pub(crate) marks: LogCheckpoints,
    pub(crate) is_new: bool,
    /// Whether `directory` is a symbolic link.
    pub(crate) is_link: bool,
    /// What was repaired so far.
    pub(crate) repairs: Vec<String>,
}

impl RecoveryTarget {
    /// Whether compaction may have left gaps.
    pub(super) fn is_compacted(&self) -> bool {
        self.config.cleanup.compact || self.marks.first_dirty.is_some()
    }
}
