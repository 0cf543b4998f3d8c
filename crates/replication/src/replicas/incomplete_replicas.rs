//! The replicas of this broker that may lack records.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use milena_cluster::replica::incomplete::{IncompleteAction, IncompleteReplica};
use milena_cluster::time::MonotonicTime;
use milena_protocol::partition::TopicIdPartition;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// An incomplete replica, and its last action.
pub(super) struct TrackedReplica {
    pub(super) machine: IncompleteReplica,
    pub(super) last_action: Option<IncompleteAction>,
    /// When its last proposal was sent.
    pub(super) proposed_at: Option<MonotonicTime>,
    pub(super) has_reported_loss: bool,
}

impl TrackedReplica {
    pub(super) fn new(machine: IncompleteReplica) -> Self {
        Self { machine, last_action: None, proposed_at: None, has_reported_loss: false }
    }
}

/// The replicas that must not lead.
#[derive(Default)]
pub(super) struct IncompleteReplicas {
    replicas: Mutex<BTreeMap<TopicIdPartition, TrackedReplica>>,
    /// Whether there is any, so that fetches need no lock while there is none.
    has_any: AtomicBool,
    added: Notify,
}

impl IncompleteReplicas {
    /// Runs `work` on the replicas, which it may change.
    pub(super) fn with<T>(
        &self,
        work: impl FnOnce(&mut BTreeMap<TopicIdPartition, TrackedReplica>) -> T,
    ) -> T {
        let mut replicas = self.replicas.lock();
        let result = work(&mut replicas);
        let has_any = !replicas.is_empty();
        if !self.has_any.swap(has_any, Ordering::AcqRel) && has_any {
            self.added.notify_one();
        }
        result
    }

    pub(super) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Acquire)
    }

    /// Returns once there is an incomplete replica.
    pub(super) async fn any(&self) {
        while !self.has_any() {
            self.added.notified().await;
        }
    }
}
