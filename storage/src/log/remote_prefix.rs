//! The part of a tiered log that is only in the remote tier.
//!
//! ```text
//! log start        local start      uploaded end       log end
//!     |-- remote only --|---- both ------|-- local only --|
//! ```
//!
//! Inside this crate, `LogState::log_start` is the local start, and so is the log's line in
//! `log-start-offset-checkpoint`. The start of both tiers is in `milena-tier-start`, which is
//! synced before the first segment leaves the disk. A log that is opened without that file assumes
//! the local start until it learns the remote tier's, and does not store that assumption.

use std::sync::atomic::Ordering;

use milena_protocol::ids::{Offset, Timestamp};

use crate::error::StorageError;
use crate::index::leader_epochs::{EpochEntry, LeaderEpochHistory};
use crate::log::derived::log_start;
use crate::log::start_change::StartChange;
use crate::log::state::LogState;
use crate::log::writer::Log;

impl Log {
    /// Empties a follower's log and restarts it at `start`. A tiered log stores that start, unless
    /// it is only assumed, because the manifest may still list records that the leader has deleted.
    pub fn reset_as_follower(&mut self, start: Offset, now: Timestamp) -> Result<(), StorageError> {
        let is_assumed = self.state.remote.assumes_start() && start <= self.log_start_offset();
        self.truncate_fully_and_start_at(start, now)?;
        if is_assumed { Ok(()) } else { self.state.note_deleted_records() }
    }

    /// Replaces a damaged history of leader epochs, oldest first. Recovery cannot check those of
    /// the records that are only in the remote tier.
    pub fn replace_epochs(&mut self, entries: &[EpochEntry]) {
        let mut epochs = LeaderEpochHistory::default();
        for entry in entries {
            epochs.assign(entry.epoch, entry.start_offset);
        }
        let mut tail = self.state.tail.lock();
        epochs.advance_start(self.state.earliest_offset());
        self.state.change_epochs(|it| *it = epochs);
        tail.epochs_changed = true;
    }
}

impl LogState {
    /// Begins or ends tiering after a change of the configuration.
    pub(crate) fn set_tiered(&self, is_tiered: bool) {
        if is_tiered == self.remote.is_tiered() {
            return;
        }
        let mut tail = self.tail.lock();
        let local = self.log_start();
        if is_tiered {
            // The log may have been opened with outdated metadata.
            let stored =
                log_start::read_tier_start(&self.environment, &self.directory, self.topic_id);
            let is_assumed = stored.is_none()
                && self.remote.is_start_assumed.load(Ordering::Acquire)
                && self.remote.opened_end == self.log_end();
            self.remote.reset(Some(stored.map_or(local, |start| start.min(local))));
            self.remote.is_start_assumed.store(is_assumed, Ordering::Release);
        } else {
            self.remote.reset(None);
            // If the file stays, the next removal of a segment tries again.
            let _ = self.forget_tier_start();
        }
        tail.epochs_changed |= self.change_epochs(|it| it.advance_start(self.earliest_offset()));
    }

    /// Writes the start of both tiers. The caller holds `log_start_lock`.
    pub(crate) fn persist_tier_start(&self, start: Offset) -> Result<(), StorageError> {
        let environment = &self.environment;
        environment.with_reserve(|| {
            log_start::write_tier_start(environment, &self.directory, self.topic_id, start)
        })?;
        self.remote.has_file.store(true, Ordering::Release);
        self.remote.is_start_assumed.store(false, Ordering::Release);
        Ok(())
    }

    pub(crate) fn forget_tier_start(&self) -> Result<(), StorageError> {
        if self.remote.has_file.load(Ordering::Acquire) {
            log_start::remove_tier_start(&self.environment, &self.directory)?;
            self.remote.has_file.store(false, Ordering::Release);
        }
        Ok(())
    }

    /// Updates the stored start of both tiers after records were deleted.
    pub(crate) fn note_deleted_records(&self) -> Result<(), StorageError> {
        if !self.remote.is_tiered() && !self.remote.has_file.load(Ordering::Acquire) {
            return Ok(());
        }
        let _change = StartChange::begin(self)?;
        match self.remote.is_tiered() {
            true => self.persist_tier_start(self.earliest_offset()),
            false => self.forget_tier_start(),
        }
    }
}
