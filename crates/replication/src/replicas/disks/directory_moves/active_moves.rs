//! A broker's unfinished moves between directories.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use milena_protocol::partition::TopicIdPartition;
use milena_runtime::telemetry::scrape::state::DirectoryMovesState;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::replica_move::ReplicaMove;

/// Move counters since startup.
#[derive(Debug, Default)]
pub struct MoveCounts {
    pub copied_bytes: AtomicU64,
    /// Replicas that are in their new directory.
    pub completed: AtomicU64,
    /// Moves that were aborted by an error.
    pub failed: AtomicU64,
}

/// The running and queued moves.
#[derive(Default)]
pub struct ActiveMoves {
    moves: Mutex<BTreeMap<TopicIdPartition, Arc<ReplicaMove>>>,
    queued: Mutex<VecDeque<Arc<ReplicaMove>>>,
    added: Notify,
    /// Move counters since startup.
    pub counts: MoveCounts,
}

impl ActiveMoves {
    /// Returns the unfinished moves, ordered by partition.
    pub fn all(&self) -> Vec<Arc<ReplicaMove>> {
        self.moves.lock().values().cloned().collect()
    }

    pub fn state(&self) -> DirectoryMovesState {
        let progress: Vec<_> = self.all().iter().map(|moving| moving.progress()).collect();
        let count = |count: &AtomicU64| count.load(Ordering::Relaxed);
        DirectoryMovesState {
            active: progress.len(),
            max_lag: progress.iter().map(|one| one.offset_lag).max().unwrap_or(0),
            bytes_left: progress.iter().map(|one| one.bytes_left).sum(),
            copied_bytes: count(&self.counts.copied_bytes),
            completed: count(&self.counts.completed),
            failed: count(&self.counts.failed),
        }
    }

    pub fn find(&self, replica: TopicIdPartition) -> Option<Arc<ReplicaMove>> {
        self.moves.lock().get(&replica).cloned()
    }

    pub fn add(&self, added: ReplicaMove) {
        let added = Arc::new(added);
        self.moves.lock().insert(added.key(), Arc::clone(&added));
        self.queued.lock().push_back(added);
        self.added.notify_one();
    }

    pub fn remove(&self, ended: &Arc<ReplicaMove>) {
        let mut moves = self.moves.lock();
        if moves.get(&ended.key()).is_some_and(|known| Arc::ptr_eq(known, ended)) {
            moves.remove(&ended.key());
        }
    }

    /// Takes the oldest queued move. Waits while there is none.
    pub async fn next(&self) -> Arc<ReplicaMove> {
        loop {
            let added = self.added.notified();
            if let Some(next) = self.queued.lock().pop_front() {
                return next;
            }
            added.await;
        }
    }

    /// Counts bytes that were copied.
    pub fn copied(&self, bytes: u64) {
        self.counts.copied_bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}
