//! The stored marks of one log.
//!
//! The written mark is stored under the lock `tail`. The durable mark is a written one whose bytes
//! were synced since, and has a lock of its own. That store faults after each sync and may wait for
//! the disk, so background threads do not hold `tail` meanwhile.
//!
//! In an open log, only a truncation lowers the durable mark. A deleted log stores no mark.

use std::sync::Arc;

use parking_lot::Mutex;

use super::tail::TailLock;
use crate::log::published::PublishedLog;
use crate::marks::{LogMark, MarkSlot};

#[derive(Debug)]
#[repr(C)]
pub(crate) struct LogMarks {
    /// `None` if the disk had no space for the marks. Most appends use only this field.
    slot: Option<Arc<MarkSlot>>,
    durable: Mutex<Option<LogMark>>,
}

impl LogMarks {
    pub(super) fn new(slot: Option<Arc<MarkSlot>>) -> Self {
        Self { slot, durable: Mutex::default() }
    }

    /// Reads the page of the written mark.
    #[inline]
    pub(crate) fn touch_written(&self) {
        if let Some(slot) = &self.slot {
            slot.touch_written();
        }
    }

    #[inline]
    pub(crate) fn store_written(&self, log: &PublishedLog, mark: &LogMark) {
        if let Some(slot) = self.slot_of(log) {
            slot.store_written(mark);
        }
    }

    pub(crate) fn durable(&self) -> Option<LogMark> {
        *self.durable.lock()
    }

    /// Waits until a running store of the durable mark has ended.
    pub(super) fn wait_for_store(&self) {
        drop(self.durable.lock());
    }

    /// Records that everything up to a former written mark is durable.
    pub(crate) fn raise_durable(&self, log: &PublishedLog, mark: LogMark) {
        self.raise_locked(log, &mut self.durable.lock(), mark);
    }

    /// Copies what has changed without an append, such as the high watermark, to the durable mark.
    pub(crate) fn refresh_durable(&self, log: &PublishedLog, tail: &TailLock) {
        loop {
            let tail = tail.lock();
            let mark = tail.mark;
            if mark.end > log.durable_end() {
                return;
            }
            // Taken before `tail` is released, so that no truncation comes in between.
            let durable = self.durable.try_lock();
            drop(tail);
            match durable {
                Some(mut durable) => return self.raise_locked(log, &mut durable, mark),
                None => self.wait_for_store(),
            }
        }
    }

    /// Lowers the durable mark to the written one of a truncation, unless it ends earlier.
    pub(crate) fn lower_durable(&self, log: &PublishedLog, mark: LogMark) {
        assert!(mark.end <= log.log_end(), "a truncation ends after its log");
        let mut durable = self.durable.lock();
        if durable.is_some_and(|known| known.end >= mark.end) {
            self.store_durable(log, &mut durable, mark);
        }
    }

    /// Takes over the durable mark that the previous process has stored, or replaces it.
    pub(crate) fn inherit_durable(
        &self,
        log: &PublishedLog,
        stored: Option<LogMark>,
        replacement: Option<LogMark>,
    ) {
        let mut durable = self.durable.lock();
        *durable = stored;
        if let Some(mark) = replacement.filter(|mark| stored != Some(*mark)) {
            self.store_durable(log, &mut durable, mark);
        }
    }

    /// Removes both marks, and returns the durable one.
    pub(crate) fn clear(&self) -> Option<LogMark> {
        let known = self.durable.lock().take();
        self.slot.iter().for_each(|slot| slot.clear());
        known
    }

    fn raise_locked(&self, log: &PublishedLog, durable: &mut Option<LogMark>, mark: LogMark) {
        let rank = |mark: LogMark| (mark.end, mark.committed, mark.followed_epoch);
        if durable.is_none_or(|known| rank(known) < rank(mark)) {
            self.store_durable(log, durable, mark);
        }
    }

    fn store_durable(&self, log: &PublishedLog, durable: &mut Option<LogMark>, mark: LogMark) {
        *durable = Some(mark);
        if let Some(slot) = self.slot_of(log) {
            slot.store_durable(&mark);
        }
    }

    /// A log that was closed after a failure shares its slot with the one that replaces it.
    #[inline]
    fn slot_of(&self, log: &PublishedLog) -> Option<&Arc<MarkSlot>> {
        self.slot.as_ref().filter(|_| !log.is_deleted())
    }
}
