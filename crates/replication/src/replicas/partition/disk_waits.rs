//! Keeps threads away from a partition whose disk does not respond.

use std::time::Duration;

use milena_protocol::error_code::ErrorCode;
use milena_runtime::system::disk_gate::DiskGate;
use milena_runtime::system::thread_work::Work;
use milena_runtime::system::watched_lock::WatchedGuard;

use super::super::replica_state::ReplicaState;
use super::Partition;
use super::location::is_stuck;

impl Partition {
    /// The gate of the directory that holds its log.
    #[inline]
    pub fn gate(&self) -> &DiskGate {
        self.location.gate(&self.context)
    }

    /// Whether the holder of its lock probably waits for the disk.
    pub fn is_blocked(&self) -> bool {
        self.gate().is_stalled() && self.state.is_held()
    }

    /// Waits, without a thread, while the partition [is blocked](Self::is_blocked).
    pub async fn unblocked(&self) {
        self.gate().wait_while(|| self.is_blocked()).await;
    }

    /// Whether an append would wait for its lock, or add to the many threads that wait for its
    /// directory.
    pub fn must_wait(&self) -> bool {
        self.gate().is_crowded() || self.is_blocked()
    }

    /// Waits, without a thread, while `condition` holds: [`Self::is_blocked`] or
    /// [`Self::must_wait`].
    ///
    /// # Errors
    /// If it still holds: NOT_LEADER_OR_FOLLOWER once this broker does not lead, and
    /// KAFKA_STORAGE_ERROR once the directory has stalled for `max_stall`.
    pub async fn wait_for_disk(
        &self,
        condition: fn(&Self) -> bool,
        max_stall: impl Fn() -> Duration,
    ) -> Result<(), ErrorCode> {
        let check = || match self.is_leading() {
            true if self.gate().stalled_for() < max_stall() => Ok(()),
            true => Err(ErrorCode::KAFKA_STORAGE_ERROR),
            false => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
        };
        while condition(self) {
            check()?;
            self.gate().wait_while(|| condition(self) && check().is_ok()).await;
        }
        Ok(())
    }

    /// Whether its directory has stalled for so long that work on all partitions should skip it.
    pub fn is_disk_stuck(&self) -> bool {
        is_stuck(self.gate())
    }

    /// Acquires the lock, for work that visits many partitions and must skip a stuck one.
    pub(super) fn lock_unless_stuck(&self, work: Work) -> Option<WatchedGuard<'_, ReplicaState>> {
        self.state.lock_unless_stuck(work, || self.is_disk_stuck())
    }
}
