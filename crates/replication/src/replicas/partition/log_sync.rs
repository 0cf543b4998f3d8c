//! Syncs of a log in any role, for steps elsewhere that rely on its records.

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;
use milena_runtime::system::thread_work::Work;
use milena_storage::NotSynced;

use super::Partition;

impl Partition {
    /// Waits until this replica's records below `end` are on its disk.
    ///
    /// # Errors
    /// KAFKA_STORAGE_ERROR if the sync fails, NOT_LEADER_OR_FOLLOWER if the log was truncated.
    pub async fn sync_below(&self, end: Offset) -> Result<(), ErrorCode> {
        self.syncs.wait(end, None).await.map_err(|error| match error {
            NotSynced::Storage(_) => ErrorCode::KAFKA_STORAGE_ERROR,
            NotSynced::Truncated { .. } => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        })
    }

    /// Records in the log whether it has `flush.messages=1` and other replicas, once all its
    /// records are synced. Blocks if that has changed.
    pub(crate) fn update_synced_mark(&self, replica_count: usize) {
        let state = self.state.lock(Work::ChangeRole);
        let is_set = replica_count > 1 && state.log.config().flush_messages == 1;
        if let Err(error) = state.log.set_synced_mark(is_set) {
            // The next change of the partition tries again, and an offline log is reported.
            debug!(partition = %self, %error, "cannot record whether every record is synced");
        }
    }
}
