//! What a log without appends keeps. `directory/idle_logs` decides when.
//!
//! | state | visited every second | map | allocated space | next append |
//! |---|---|---|---|---|
//! | active | yes | kept | kept | cheap |
//! | parked | no | kept unless maps are scarce | kept | cheap with the map |
//! | released | no | given back | given back | opens, maps and extends the file |
//!
//! Parking touches no file. If a log was busy, it is *shrunk* later: it is saved, and gives back
//! its chunk of the write buffer, its next segment and its page tables.

use parking_lot::MutexGuard;

use crate::disk::map::page_cache::LOAD_BLOCK_BYTES;
use crate::environment::{ParkedLog, Shrinking};
use crate::error::StorageError;
use crate::log::growth_rate::NextSegment;
use crate::log::state::{LogState, LogTail};

impl LogState {
    /// Whether the log is synced, and had no append for `idle_seconds`.
    pub(crate) fn is_idle(&self, idle_seconds: u32) -> bool {
        self.environment.seconds().saturating_sub(self.appended_at()) >= idle_seconds
            && self.recovery_point() >= self.log_end()
    }

    /// Parks an idle log, or releases it if it has nothing to give back.
    pub(crate) fn park_if_idle(&self, idle_seconds: u32) -> Result<(), StorageError> {
        if !self.is_idle(idle_seconds) {
            return Ok(());
        }
        let (end, is_worth_saving) = (self.log_end(), self.is_worth_saving());
        // A truncation holds the lock for long, and must not delay the syncs of other logs.
        let Some(tail) = self.tail.try_lock() else { return Ok(()) };
        self.ensure_available()?;
        if self.log_end() != end || !self.is_idle(idle_seconds) {
            return Ok(());
        }
        // The sync thread does not age the newest bytes of a parked log.
        let active = self.active();
        active.end_fresh_bytes();
        let was_busy = is_worth_saving
            || active.is_buffered()
            || tail.buffering.has_chunk()
            || tail.writer.is_some() && active.size() >= LOAD_BLOCK_BYTES as u64
            || !matches!(tail.next, NextSegment::Unprepared);
        match (was_busy, tail.writer.is_some()) {
            (false, false) if tail.is_trimmed => return self.release(tail),
            (false, true) => self.park(tail, Shrinking::Needless),
            _ => self.park(tail, Shrinking::Pending),
        }
        Ok(())
    }

    /// Shrinks and parks an idle log, or releases it if it has no writer. Returns whether the log
    /// is idle.
    pub(crate) fn shrink_if_idle(&self, idle_seconds: u32) -> Result<bool, StorageError> {
        let Some(tail) = self.save_if_idle(idle_seconds)? else { return Ok(false) };
        let Some(writer) = &tail.writer else { return self.release(tail).map(|()| true) };
        let map = writer.map().clone();
        self.park(tail, Shrinking::Done);
        map.unmap_pages();
        Ok(true)
    }

    fn park(&self, mut tail: MutexGuard<'_, LogTail>, shrinking: Shrinking) {
        let trimmed = tail.writer.as_ref().filter(|_| !self.config.load().preallocate);
        self.environment.maintenance.mark_parked(ParkedLog {
            log: self.number,
            appended_at: self.appended_at(),
            spare_bytes: trimmed.map_or(0, |it| it.allocated() - it.map().published()) as u64,
            is_mapped: tail.writer.is_some(),
            shrinking,
        });
        (tail.is_parked, tail.pace.claim, tail.pace.is_slow) = (true, None, false);
        drop(tail);
        self.record_checkpoints();
    }

    /// Drops the map of a parked log, and leaves its files as they are.
    pub(crate) fn unmap_if_parked(&self) -> Result<(), StorageError> {
        let mut tail = self.tail.lock();
        self.ensure_available()?;
        if self.environment.maintenance.mark_unmapped(self.number) {
            self.leave_write_buffer(&mut tail)?;
            self.tail.close_writer(&mut tail);
            self.active().unmap_idle(self.environment.seconds(), 0);
        }
        Ok(())
    }

    fn leave_write_buffer(&self, tail: &mut LogTail) -> Result<(), StorageError> {
        self.environment.write_buffer.release_segment(self.active().file_id)?;
        tail.buffering.close(&self.environment);
        Ok(())
    }

    /// Has the directory's threads sync the log again. Call it before every append.
    #[inline]
    pub(crate) fn unpark(&self, tail: &mut LogTail) {
        if tail.is_parked {
            tail.is_parked = false;
            // The append may reload the pages before it.
            if let Some(map) = tail.writer.as_ref().map(|writer| writer.map()) {
                self.active().forget_evicted(map, map.published()..map.published());
            }
            self.environment.maintenance.mark_active(self.number);
        }
    }

    /// Releases the map, descriptor and memory of an idle log, and trims its file to its batches.
    /// Returns whether the log is idle.
    pub(crate) fn release_if_idle(&self, idle_seconds: u32) -> Result<bool, StorageError> {
        let Some(tail) = self.save_if_idle(idle_seconds)? else { return Ok(false) };
        self.release(tail).map(|()| true)
    }

    /// Saves an idle log and takes back what only a busy one needs. Returns its lock if it is still
    /// idle.
    fn save_if_idle(
        &self,
        idle_seconds: u32,
    ) -> Result<Option<MutexGuard<'_, LogTail>>, StorageError> {
        if !self.is_idle(idle_seconds) {
            return Ok(None);
        }
        if self.is_worth_saving() {
            self.save()?;
        }
        // Unlinking takes long, so `tail` is held for it only if there is no other way.
        if let Some(_alone) = self.segments.try_lock().filter(|_| !self.is_deleted()) {
            let next = std::mem::take(&mut self.tail.lock().next);
            self.remove_prepared(next);
        }
        let mut tail = self.tail.lock();
        self.ensure_available()?;
        if !self.is_idle(idle_seconds) {
            return Ok(None);
        }
        self.leave_write_buffer(&mut tail)?;
        self.drop_prepared(&mut tail);
        tail.pace.claim = None;
        // The sync thread does not age the newest bytes of a parked log.
        self.active().end_fresh_bytes();
        Ok(Some(tail))
    }

    /// Drops the maps of a deleted log. They would keep its space while any handle of it is left.
    pub(crate) fn release_deleted(&self) {
        let mut tail = self.tail.lock();
        tail.writer = None;
        tail.next = NextSegment::default();
        tail.pace.claim = None;
        for segment in self.segments.load().iter() {
            segment.unmap_idle(self.environment.seconds(), 0);
        }
    }

    fn release<'a>(&'a self, mut tail: MutexGuard<'a, LogTail>) -> Result<(), StorageError> {
        let (environment, active) = (&self.environment, self.active());
        tail.writer = None;
        if !tail.is_trimmed && !self.config.load().preallocate {
            let file = environment.check_io("trim a segment", active.file(environment))?;
            active.ensure_not_truncated(environment, &file)?;
            let size = active.size();
            tail.is_trimmed = true;
            let resizing = self.tail.begin_resize(tail);
            let trimmed = environment.disk.set_len(&file, size);
            drop(resizing);
            tail = self.tail.lock();
            tail.is_trimmed &= trimmed.is_ok();
            environment.check_io("trim a segment", trimmed)?;
            // An append, a roll or a truncation has made the log active again.
            if !tail.is_trimmed || self.active().file_id != active.file_id || !self.is_idle(0) {
                return Ok(());
            }
        }
        active.unmap_idle(environment.seconds(), 0);
        active.release_index_memory();
        environment.descriptors.close(active.file_id);
        environment.maintenance.mark_idle(self.number);
        drop(tail);
        self.record_checkpoints();
        Ok(())
    }
}
