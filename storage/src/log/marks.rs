//! Keeps a log's marks current. `environment/marks` says what they promise.
//!
//! The written mark is stored under the lock `tail`. The durable mark is a written one whose bytes
//! were synced since, and is stored under the lock `durable_mark`. That store faults after each
//! sync and may wait for the disk, so background threads do not hold `tail` meanwhile.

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
        // A log that was closed after a failure shares its slot with the one that replaces it.
        if let Some(slot) = self.mark_slot.as_ref().filter(|_| !self.is_deleted()) {
            slot.store_written(&tail.mark);
        }
    }

    /// Writes the leader epochs if only the written mark records where its epoch began, before the
    /// next epoch replaces that. A repair accepts only batches whose epochs the log knows.
    #[cold]
    pub(crate) fn keep_marked_epoch(&self, tail: &LogTail) {
        let synced = self.durable_mark.lock().map_or(LeaderEpoch::NONE, |mark| mark.epoch);
        if tail.mark.epoch > synced {
            // The next sync writes them again, and reports a failure.
            let _ = self.write_epochs(DurabilityLevel::ProcessCrash);
        }
    }

    /// Records that everything up to a former written mark is durable.
    pub(crate) fn raise_durable_mark(&self, mark: LogMark) {
        self.raise_locked_mark(&mut self.durable_mark.lock(), mark);
    }

    fn raise_locked_mark(&self, durable: &mut Option<LogMark>, mark: LogMark) {
        let rank = |mark: LogMark| (mark.end, mark.committed, mark.followed_epoch);
        if durable.is_none_or(|known| rank(known) < rank(mark)) {
            self.store_durable_mark(durable, mark);
        }
    }

    /// Copies what has changed without an append, such as the high watermark, to the durable mark.
    pub(crate) fn refresh_durable_mark(&self) {
        loop {
            let tail = self.tail.lock();
            let mark = tail.mark;
            if mark.end > self.durable_end() {
                return;
            }
            // Taken before `tail` is released, so that no truncation comes in between.
            let durable = self.durable_mark.try_lock();
            drop(tail);
            match durable {
                Some(mut durable) => return self.raise_locked_mark(&mut durable, mark),
                None => drop(self.durable_mark.lock()),
            }
        }
    }

    fn store_durable_mark(&self, durable: &mut Option<LogMark>, mark: LogMark) {
        *durable = Some(mark);
        if let Some(slot) = self.mark_slot.as_ref().filter(|_| !self.is_deleted()) {
            slot.store_durable(&mark);
        }
    }

    /// Lowers both marks durably, before the log is cut at `position` of a segment.
    pub(crate) fn lower_marks(
        &self,
        tail: &mut LogTail,
        place: (Offset, u64),
        end: Offset,
    ) -> Result<(), StorageError> {
        let lowered = LogMark {
            committed: tail.mark.committed.min(end),
            followed_epoch: tail.mark.followed_epoch,
            ..LogMark::at(place, end, &self.epochs.read())
        };
        self.update_written_mark(tail, |mark| *mark = lowered);
        let mut durable = self.durable_mark.lock();
        if durable.is_some_and(|known| known.end >= end) {
            self.store_durable_mark(&mut durable, lowered);
        }
        drop(durable);
        self.environment.sync_marks()
    }

    /// Removes both marks durably, before the log is emptied.
    pub(crate) fn clear_marks(&self) -> Result<(), StorageError> {
        let known = self.durable_mark.lock().take();
        self.mark_slot.iter().for_each(|slot| slot.clear());
        // The mark of an empty log at offset 0 is true of every log.
        let is_needed = known.is_some_and(|mark| mark.end > Offset::ZERO);
        if is_needed { self.environment.sync_marks() } else { Ok(()) }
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
        let mut durable = self.durable_mark.lock();
        *durable = stored.durable;
        if (is_lowered || self.recovery_point() >= mark.end) && stored.durable != Some(mark) {
            self.store_durable_mark(&mut durable, mark);
        }
        drop((durable, tail));
        if is_lowered { self.environment.sync_marks() } else { Ok(()) }
    }
}
