//! Decides when a metadata snapshot is due.

use std::time::Duration;

use milena_cluster::quorum::SnapshotRetention;
use tokio::time::Instant;

#[derive(Clone, Copy, Debug)]
pub struct SnapshotRules {
    /// After this many bytes of records.
    pub max_bytes: u64,
    /// After this long, if there are new records; none if only their bytes count.
    pub max_interval: Option<Duration>,
    /// How many snapshots are kept, and how much of the log.
    pub retention: SnapshotRetention,
}

/// The rules and the time of the last snapshot.
pub(super) struct SnapshotSchedule {
    rules: SnapshotRules,
    last_at: Instant,
}

impl SnapshotSchedule {
    /// Creates a schedule whose interval starts now.
    pub(super) fn new(rules: SnapshotRules) -> Self {
        Self { rules, last_at: Instant::now() }
    }

    /// Whether a snapshot is due after `new_bytes` of new records.
    pub(super) fn is_due(&self, new_bytes: u64) -> bool {
        new_bytes >= self.rules.max_bytes
            || new_bytes > 0
                && self.rules.max_interval.is_some_and(|most| self.last_at.elapsed() >= most)
    }

    /// The retention of snapshots and of the log.
    pub(super) fn retention(&self) -> SnapshotRetention {
        self.rules.retention
    }

    pub(super) fn restart(&mut self) {
        self.last_at = Instant::now();
    }
}
