//! Deletes a partition's oldest records, for retention or at a client's request.

use std::sync::Arc;

use milena_cluster::replica::LeaderInput;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;
use milena_runtime::system::clock::WallClock;
use milena_runtime::system::thread_work::Work;
use milena_storage::{RetentionTime, StartHandle, StorageError, advance_starts};

use super::super::partition_waiters::WaiterRegistration;
use super::Partition;

/// Why records were not deleted.
#[derive(Debug)]
pub enum DeleteRecordsError {
    /// The offset is above the high watermark.
    OutOfRange,
    /// The log's cleanup policy is compact only.
    OnlyCompacted,
    /// A disk operation failed.
    Storage(StorageError),
}

impl Partition {
    /// Advances the log start offset for DeleteRecords; −1 means the high watermark. Returns the
    /// new log start offset. Blocks.
    ///
    /// # Errors
    /// `DeleteRecordsError`; nothing is deleted then.
    pub fn delete_records_before(&self, offset: Offset) -> Result<Offset, DeleteRecordsError> {
        let (start, target) = self.check_trim(offset)?;
        start.advance(target).map_err(DeleteRecordsError::Storage)?;
        Ok(self.finish_trim(&start))
    }

    /// As [`Self::delete_records_before`] for each partition, with a few syncs for all. Blocks.
    pub fn delete_records_together(
        trims: &[(Arc<Self>, Offset)],
    ) -> Vec<Result<Offset, DeleteRecordsError>> {
        let checked: Vec<_> = trims.iter().map(|(it, offset)| it.check_trim(*offset)).collect();
        let mut advanced =
            advance_starts(&Vec::from_iter(checked.iter().flatten().cloned())).into_iter();
        let finish = |((partition, _), checked): (&(Arc<Self>, _), Result<(StartHandle, _), _>)| {
            let (start, _) = checked?;
            let advanced = advanced.next().expect("each checked trim has a result");
            advanced.map_err(DeleteRecordsError::Storage).map(|()| partition.finish_trim(&start))
        };
        trims.iter().zip(checked).map(finish).collect()
    }

    /// Returns the new start. It stays valid without the lock, because the high watermark never
    /// decreases.
    fn check_trim(&self, offset: Offset) -> Result<(StartHandle, Offset), DeleteRecordsError> {
        let state = self.state.lock(Work::Delete);
        let cleanup = state.log.config().cleanup;
        if cleanup.compact && !cleanup.delete {
            return Err(DeleteRecordsError::OnlyCompacted);
        }
        let (high_watermark, start) = (state.log.high_watermark(), state.log.start_handle());
        drop(state);
        let target = if offset == Offset::NONE { high_watermark } else { offset };
        if target > high_watermark || target < Offset::ZERO {
            return Err(DeleteRecordsError::OutOfRange);
        }
        Ok((start, target))
    }

    fn finish_trim(&self, start: &StartHandle) -> Offset {
        let log_start = LeaderInput::LogStart(self.reader.offsets().log_start_offset);
        self.state.lock(Work::Delete).step(&self.context, log_start);
        self.free_space(start);
        self.wake_all();
        self.reader.offsets().log_start_offset
    }

    /// Returns the lowest log start offset of any live or electable replica.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER where this broker does not lead.
    pub fn low_watermark(&self) -> Result<Offset, ErrorCode> {
        let state = self.state.lock(Work::Delete);
        Ok(state.leader()?.low_watermark(state.log.log_start_offset()))
    }

    /// Waits until no live or electable replica has records below an offset. Returns their lowest
    /// log start offset. Any change of the ISR, its minimum or the live brokers must wake it.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER where this broker does not lead any more.
    pub async fn deleted_everywhere(&self, offset: Offset) -> Result<Offset, ErrorCode> {
        let low = self.low_watermark()?;
        if low >= offset {
            return Ok(low);
        }
        let waiting = WaiterRegistration::on(std::iter::once(&self.progress));
        loop {
            let low = self.low_watermark()?;
            if low >= offset {
                return Ok(low);
            }
            waiting.moved().await;
        }
    }

    /// The end of the records that are committed and synced here and, if this broker leads, that
    /// all its followers have. The cleaners of other replicas keep tombstones from there on.
    pub fn replicated_end(&self) -> Offset {
        let Some(state) = self.lock_unless_stuck(Work::Describe) else { return Offset::ZERO };
        let own = state.log.high_watermark().min(state.log.flushed_offset());
        let followers = state.leader().into_iter().flat_map(|leader| leader.followers());
        followers.map(|(_, it)| it.end_offset.unwrap_or(Offset::ZERO)).fold(own, Offset::min)
    }

    /// Removes the segments below the log's start at once: records that are written next would
    /// keep the space of a segment that they share. Blocks.
    pub(super) fn free_space(&self, start: &StartHandle) {
        if let Err(error) = start.reclaim_below_start(WallClock.now()) {
            warn!(
                partition = %self, %error,
                "cannot reclaim the space of deleted records yet"
            );
        }
    }

    /// Begins a new segment, unless the active one is empty. Blocks.
    pub fn roll(&self) -> Result<(), StorageError> {
        self.state.lock(Work::Delete).log.roll(WallClock.now())
    }

    /// Removes the records below an offset from the disk, as far as they are uploaded. Blocks.
    pub fn offload_below(&self, offset: Offset) -> Result<(), StorageError> {
        let start = self.start_handle();
        if self.is_tiered() && !self.fence().has_outdated_config() {
            start.offload_below(offset)?;
            start.remove_below_start(WallClock.now())?;
            self.wake_all();
        }
        Ok(())
    }

    /// Removes the segments that retention has expired, and returns their number. Blocks.
    pub fn retain(&self, now: impl Into<RetentionTime>) -> Result<usize, StorageError> {
        let start = self.state.lock(Work::Delete).log.start_handle();
        if self.fence().has_outdated_config() {
            return Ok(0);
        }
        let now = now.into();
        let removed = self.expire(&start, now.now, || start.apply_retention(now))?.len();
        if removed > 0 {
            self.wake_all();
        }
        Ok(removed)
    }
}
