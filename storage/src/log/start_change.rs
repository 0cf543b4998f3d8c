//! One change of a log's stored start, on the disk or in both tiers.

use std::ops::Range;
use std::sync::atomic::Ordering;

use milena_protocol::ids::Offset;
use parking_lot::MutexGuard;

use crate::error::StorageError;
use crate::index::leader_epochs::EpochEntry;
use crate::log::state::LogState;

/// Which start of a tiered log is advanced.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StartScope {
    Local,
    BothTiers,
}

/// Holds `log_start_lock`, so starts are stored in order and the log does not move meanwhile.
pub(super) struct StartChange<'a> {
    log: &'a LogState,
    _alone: MutexGuard<'a, ()>,
}

impl<'a> StartChange<'a> {
    pub(super) fn begin(log: &'a LogState) -> Result<Self, StorageError> {
        let _alone = log.log_start_lock.lock();
        // Check only now, because the log may have moved to another directory during the wait.
        log.ensure_available()?;
        Ok(Self { log, _alone })
    }

    /// Stores a higher start, and then publishes it.
    pub(super) fn advance(&self, offset: Offset, scope: StartScope) -> Result<(), StorageError> {
        if scope == StartScope::BothTiers && offset <= self.log.log_end() {
            self.advance_tier_start(offset)?;
        }
        if offset <= self.log.log_start() || offset > self.log.log_end() {
            return Ok(());
        }
        let before =
            self.log.environment.checkpoints.marks(&self.log.topic, self.log.partition).log_start;
        if let Err(error) = self.log.persist_log_start(Some(offset)) {
            self.log.update_checkpoints(|marks| marks.log_start = before);
            return Err(error);
        }
        let mut tail = self.log.tail.lock();
        // The log has since been truncated. The next start ignores a mark past the log end.
        if offset > self.log.log_end() {
            return Ok(());
        }
        self.log.raise_log_start(offset);
        if self.log.change_epochs(|it| it.advance_start(self.log.earliest_offset())) {
            tail.epochs_changed = true;
        }
        Ok(())
    }

    /// Raises the start of both tiers, durably.
    fn advance_tier_start(&self, offset: Offset) -> Result<(), StorageError> {
        if !self.log.remote.is_tiered() || offset <= self.log.earliest_offset() {
            return Ok(());
        }
        self.log.persist_tier_start(offset)?;
        let mut tail = self.log.tail.lock();
        self.log.remote.raise_start(offset.min(self.log.log_end()));
        tail.epochs_changed |=
            self.log.change_epochs(|it| it.advance_start(self.log.earliest_offset()));
        Ok(())
    }

    /// Implements [`StartHandle::settle_start`](crate::StartHandle::settle_start).
    pub(super) fn settle_start(&self, start: Offset) -> Result<(), StorageError> {
        if !self.log.remote.assumes_start() {
            return Ok(());
        }
        self.log.remote.truncate(start, self.log.log_end());
        self.log.persist_tier_start(self.log.earliest_offset())
    }

    /// Implements [`StartHandle::set_uploaded`](crate::StartHandle::set_uploaded).
    pub(super) fn set_uploaded(
        &self,
        uploaded: Range<Offset>,
        epochs: &[EpochEntry],
    ) -> Result<(), StorageError> {
        if !self.log.remote.is_tiered() {
            return Ok(());
        }
        let is_assumed = self.log.remote.is_start_assumed.load(Ordering::Acquire);
        if is_assumed {
            // The remote tier's manifest may be outdated, and says nothing about the gap.
            if uploaded.end < self.log.log_start() {
                return Ok(());
            }
            self.log.remote.truncate(uploaded.start, self.log.log_end());
        }
        if is_assumed || !self.log.remote.has_file.load(Ordering::Acquire) {
            self.log.persist_tier_start(self.log.earliest_offset())?;
        }
        let mut tail = self.log.tail.lock();
        self.log.remote.set_uploaded_end(uploaded.end.min(self.log.log_end()));
        tail.epochs_changed |=
            self.log.change_epochs(|it| it.prepend(epochs, self.log.earliest_offset()));
        Ok(())
    }
}
