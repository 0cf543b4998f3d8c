//! Keeps a log's marks current. The crate's module `marks` says what they promise.

use milena_protocol::ids::{LeaderEpoch, Offset};

use crate::disk::checkpoint::DurabilityLevel;
use crate::error::StorageError;
use crate::index::leader_epochs::LeaderEpochHistory;
use crate::log::state::{LogState, LogTail};
use crate::marks::{LogMark, StoredMarks};

impl LogMark {
    /// The mark of a log that ends at `position` of a segment, which is offset `end`, with nothing
    /// known to be committed.
    pub(crate) fn at(
        (segment, position): (Offset, u64),
        end: Offset,
        epochs: &LeaderEpochHistory,
    ) -> Self {
        let last = epochs.entries().iter().rev().find(|entry| entry.start_offset < end);
        Self {
            segment,
            position,
            end,
            epoch: last.map_or(LeaderEpoch::NONE, |entry| entry.epoch),
            epoch_start: last.map_or(end, |entry| entry.start_offset),
            committed: Offset::ZERO,
            followed_epoch: LeaderEpoch::NONE,
        }
    }
}

impl LogState {
    /// Changes the written mark. Everything that it covers must be in the log already.
    #[inline]
    pub(crate) fn update_written_mark(
        &self,
        tail: &mut LogTail,
        change: impl FnOnce(&mut LogMark),
    ) {
        change(&mut tail.mark);
        self.marks.store_written(self, &tail.mark);
    }

    /// Writes the leader epochs if only the written mark records where its epoch began, before the
    /// next epoch replaces that. A repair accepts only batches whose epochs the log knows.
    #[cold]
    pub(crate) fn keep_marked_epoch(&self, tail: &LogTail) {
        let synced = self.marks.durable().map_or(LeaderEpoch::NONE, |mark| mark.epoch);
        if tail.mark.epoch > synced {
            // The next sync writes them again, and reports a failure.
            let _ = self.write_epochs(DurabilityLevel::ProcessCrash);
        }
    }

    /// Copies what has changed without an append, such as the high watermark, to the durable mark.
    pub(crate) fn refresh_durable_mark(&self) {
        self.marks.refresh_durable(self, &self.tail);
    }

    /// Replaces the marks that the previous process left by those of the recovered log. A loss that
    /// they showed must be recorded first.
    pub(crate) fn replace_stored_marks(&self, stored: StoredMarks) -> Result<(), StorageError> {
        let mut tail = self.tail.lock();
        let mark = tail.mark;
        if stored.written != Some(mark) {
            self.update_written_mark(&mut tail, |_| ());
        }
        let is_lowered = stored.durable.is_some_and(|durable| durable.end > mark.end);
        let replacement = (is_lowered || self.recovery_point() >= mark.end).then_some(mark);
        self.marks.inherit_durable(self, stored.durable, replacement);
        drop(tail);
        if is_lowered { self.environment.sync_marks() } else { Ok(()) }
    }
}
