//! What the published metadata requires of a replica whose disk keeps it from applying a change.
//!
//! A fence is raised without the partition's lock. It is never lowered: the replica passes it by
//! applying the change.

use std::sync::atomic::{AtomicI32, AtomicI64, Ordering};

use milena_protocol::ids::{LeaderEpoch, Offset};
use tokio::sync::Notify;

#[derive(Debug)]
pub(crate) struct ReplicaFence {
    /// The lowest leader epoch in which the replica may lead.
    min_epoch: AtomicI32,
    /// The metadata offsets of the topic configuration that the replica must have, and that it has.
    required_config: AtomicI64,
    applied_config: AtomicI64,
    /// Notified when a leader is fenced.
    pub(crate) raised: Notify,
}

impl Default for ReplicaFence {
    fn default() -> Self {
        let (required_config, applied_config, raised) = Default::default();
        let min_epoch = AtomicI32::new(LeaderEpoch::NONE.0);
        Self { min_epoch, required_config, applied_config, raised }
    }
}

impl ReplicaFence {
    pub(crate) fn require_epoch(&self, epoch: LeaderEpoch) {
        self.min_epoch.fetch_max(epoch.0, Ordering::SeqCst);
    }

    #[inline]
    pub(crate) fn admits(&self, epoch: LeaderEpoch) -> bool {
        epoch.0 >= self.min_epoch.load(Ordering::SeqCst)
    }

    pub(crate) fn require_config(&self, offset: Offset) {
        self.required_config.fetch_max(offset.0, Ordering::AcqRel);
    }

    pub(crate) fn note_configured(&self, offset: Offset) {
        self.applied_config.fetch_max(offset.0, Ordering::AcqRel);
    }

    /// Whether records would be accepted or deleted under settings that no longer apply.
    pub(crate) fn has_outdated_config(&self) -> bool {
        self.applied_config.load(Ordering::Acquire) < self.required_config.load(Ordering::Acquire)
    }
}
