//! The end of a move: the copy becomes the log.

use std::sync::Arc;

use milena_protocol::ids::Timestamp;

use super::error::{MoveError, log_error};
use super::relocate::{CopyForm, LogRelocation};
use super::{side_files, tail};
use crate::directory::move_progress;
use crate::error::StorageError;
use crate::log::state::LogState;
use crate::log::writer::Log;

/// Bytes that may be copied while appends wait.
const MAX_LOCKED_BYTES: u64 = 1 << 20;
/// The number of bytes copied per step while appends wait.
const STEP_BYTES: usize = 1 << 20;

impl LogRelocation {
    /// Renames the copy to the log's name, so that it can take over at any time. Call it once the
    /// copy has caught up.
    ///
    /// # Errors
    /// [`MoveError`]; the move must start over.
    pub fn settle(&mut self) -> Result<(), MoveError> {
        let CopyForm::Log(copy) = &self.form else { return Ok(()) };
        side_files::copy_quarantined(&self.source, &copy.state, false)?;
        // The next start, or the reopening below, then only reads what follows this point.
        copy.flush().and_then(|()| copy.state.save()).map_err(MoveError::Target)?;
        // Deleted records must not come back with the copy.
        copy.state.record_checkpoints();
        self.target.persist_checkpoints().map_err(MoveError::Target)?;
        let config = (*copy.config()).clone();
        if let CopyForm::Log(copy) = std::mem::replace(&mut self.form, CopyForm::Broken) {
            self.target.close_future_log(copy);
        }
        let source = &*self.source;
        self.path = self.target.give_log_name(source).map_err(MoveError::Target)?;
        let marks = self.environment().checkpoints.marks(&source.topic, source.partition);
        let copy = self.target.open_future_log(source, &self.path, marks, config)?;
        self.form = CopyForm::Log(copy);
        Ok(())
    }

    /// Copies the last records and promotes the copy, if few enough are left. Returns whether it
    /// did. The caller holds the partition's lock, and calls [`finish`](Self::finish) afterwards
    /// without it.
    ///
    /// # Errors
    /// [`MoveError`]; the log stays where it is.
    pub fn take_over(&mut self, log: &mut Log, now: Timestamp) -> Result<bool, MoveError> {
        let source = Arc::clone(&self.source);
        if !Arc::ptr_eq(&log.state, &source) {
            return Err(MoveError::Copy("it belongs to another log".to_owned()));
        }
        let CopyForm::Log(copy) = &mut self.form else { return Ok(false) };
        let behind = source.bytes_between(copy.log_end_offset(), source.log_end());
        if behind.map_err(MoveError::Log)? > MAX_LOCKED_BYTES {
            return Ok(false);
        }
        let count = &mut self.truncation_count;
        while tail::copy(&source, copy, count, (STEP_BYTES, now))? > 0 {}
        if !tail::has_all(&source, copy, self.truncation_count) {
            return Ok(false);
        }
        // A truncation may have quarantined records since the copy has settled.
        side_files::copy_quarantined(&source, &copy.state, true)?;
        // Prevents the old log's start from advancing from here on: see `StartChange`.
        let _start = source.log_start_lock.lock();
        source.ensure_available().map_err(log_error)?;
        inherit(&source, copy).map_err(MoveError::Target)?;
        side_files::copy_markers(&source, &copy.state)?;
        copy.store_leader_acks(log.acknowledged_epoch).map_err(MoveError::Target)?;
        copy.incomplete = log.incomplete;
        copy.persist_incomplete_mark().map_err(MoveError::Target)?;
        // With any settings, the old log may have synced these records and its followed epoch.
        copy.flush().and_then(|()| copy.flush_handle().flush_marks()).map_err(MoveError::Target)?;
        let new = Arc::clone(&copy.state);
        let environment = &new.environment;
        let disk = &*environment.disk;
        let taken = move_progress::make_successor(disk, &new.directory);
        environment.check_io("take over a log", taken).map_err(MoveError::Target)?;
        // The copy is now the log, irrevocably.
        new.durability.mark_names_dirty();
        self.target.adopt(&new);
        log.move_to(Arc::clone(&new));
        source.set_deleted();
        if log.loss_report_path().exists() {
            log.register_loss_report();
        }
        if let Err(error) = disk.sync_directory(&new.directory) {
            // Records synced from here on must not be lost because the rename is not durable.
            environment.health.take_offline("take over a log", &error);
        }
        environment.maintenance.mark_active(new.number);
        environment.maintenance.request_save(new.number);
        self.form = CopyForm::Broken;
        self.successor = Some(new);
        Ok(true)
    }

    /// Deletes the old log, once the new one has taken over.
    ///
    /// # Errors
    /// Fails on a disk error; the next start then deletes it.
    pub fn finish(self) -> Result<(), StorageError> {
        let Some(new) = &self.successor else { return Ok(()) };
        let (topic, partition) = (&*self.source.topic, self.source.partition);
        // The new log may have been deleted by now, and its name reused.
        let unless_deleted = |work: &dyn Fn() -> Result<(), StorageError>| {
            let _alone = new.segments.lock();
            if new.is_deleted() { Ok(()) } else { work() }
        };
        let environment = &new.environment;
        unless_deleted(&|| environment.sync_directory(&new.directory))?;
        self.source_directory.delete_moved_log(topic, partition)?;
        self.source_directory.sync_names()?;
        unless_deleted(&|| self.target.forget_move(topic, partition))
    }
}

/// Transfers the state that cannot be derived from the records: empty leader epochs, producers, and
/// externally set offsets.
fn inherit(source: &LogState, copy: &mut Log) -> Result<(), StorageError> {
    copy.update_high_watermark(source.high_watermark());
    copy.set_followed_epoch(source.tail.lock().mark.followed_epoch);
    copy.state.remote.reset(source.remote.is_tiered().then(|| source.earliest_offset()));
    if source.remote.assumes_start() {
        copy.state.forget_tier_start()?;
        copy.state.remote.assume_start();
    } else if source.remote.is_tiered() {
        copy.state.persist_tier_start(source.earliest_offset())?;
        copy.state.remote.set_uploaded_end(source.remote.uploaded_end());
    }
    if source.log_start() > copy.local_start_offset() {
        copy.state.persist_log_start(Some(source.log_start()))?;
        copy.state.raise_log_start(source.log_start());
    }
    let old = source.tail.lock();
    let mut new = copy.state.tail.lock();
    copy.state.change_epochs(|it| *it = source.epochs.read().clone());
    new.epochs_changed = true;
    new.producers = old.producers.clone();
    new.producers_changed = true;
    copy.state.suspect_doubted(&new);
    copy.state.set_config(&mut new, source.config.load_full());
    Ok(())
}
