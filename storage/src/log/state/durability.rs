//! How far a log is durable, and the locks that keep its syncs apart from its truncations.
//!
//! The recovery point never exceeds the log end. It rises only under the lock `sync`, and falls
//! only under a [`SyncExclusion`], so no sync vouches for records that have replaced its own.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, Ordering};
use std::time::{Duration, Instant};

use milena_protocol::ids::Offset;
use milena_protocol::partition::TopicPartition;
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};

use crate::config::LogConfig;
use crate::environment::{LogNumber, SYNC_INTERVAL};
use crate::fast_writes::sync_journal::JournaledSegment;
use crate::log::published::PublishedLog;
use crate::segment::{Segment, SegmentFileKind};

/// The urgency of a log's sync request: none, scheduled or immediate.
const SYNC_NOT_REQUESTED: u8 = 0;
const SYNC_SCHEDULED: u8 = 1;
const SYNC_REQUESTED_NOW: u8 = 2;

#[derive(Debug)]
pub(crate) struct Durability {
    /// Held while the segments are synced.
    sync: Mutex<SegmentSync>,
    /// Held for reading while bytes are on their way to the sync journal.
    journaling: RwLock<()>,
    /// A segment before which all is durable, and its durable bytes; `None` until the first sync.
    durable_bytes: Mutex<Option<(Arc<JournaledSegment>, u64)>>,
    recovery_point: AtomicI64,
    names_dirty: AtomicBool,
    identity_synced: AtomicBool,
    sync_request: AtomicU8,
}

impl Durability {
    pub(super) fn new(recovery_point: Offset) -> Self {
        Self {
            sync: Mutex::default(),
            journaling: RwLock::default(),
            durable_bytes: Mutex::default(),
            recovery_point: AtomicI64::new(recovery_point.0),
            // The process that created the files may have been killed before it synced the
            // directory.
            names_dirty: AtomicBool::new(true),
            identity_synced: AtomicBool::new(false),
            sync_request: AtomicU8::new(SYNC_NOT_REQUESTED),
        }
    }

    /// Takes `sync`.
    pub(crate) fn lock(&self) -> MutexGuard<'_, SegmentSync> {
        self.sync.lock()
    }

    pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, SegmentSync>> {
        self.sync.try_lock()
    }

    /// Takes `journaling` for reading, unless syncs are excluded.
    pub(crate) fn try_begin_journaling(&self) -> Option<RwLockReadGuard<'_, ()>> {
        self.journaling.try_read()
    }

    /// Waits for running syncs of both kinds, and holds back new ones.
    pub(super) fn exclude_syncs(&self) -> SyncExclusion<'_> {
        SyncExclusion {
            recovery_point: &self.recovery_point,
            _sync: self.sync.lock(),
            _journaling: self.journaling.write(),
        }
    }

    /// Returns the offset below which everything is durable in its segment.
    pub(crate) fn recovery_point(&self) -> Offset {
        Offset(self.recovery_point.load(Ordering::Acquire))
    }

    pub(crate) fn raise_recovery_point(&self, log: &PublishedLog, offset: Offset) {
        assert!(self.sync.is_locked(), "the recovery point rises outside of a sync");
        assert!(offset <= log.log_end(), "records up to {offset} cannot be synced");
        // First, so that the durable end is never seen below the recovery point.
        log.raise_journaled_end(offset);
        self.recovery_point.fetch_max(offset.0, Ordering::AcqRel);
    }

    /// Returns the segment and the position from which the sync journal can continue the log.
    pub(crate) fn journal_start(&self) -> Option<(Arc<JournaledSegment>, u64)> {
        self.durable_bytes.lock().clone()
    }

    /// Returns the durable size of a segment, if the last sync has ended in it.
    pub(crate) fn durable_bytes_of(&self, segment: &Segment) -> Option<u64> {
        let durable = self.durable_bytes.lock();
        durable.as_ref().filter(|(it, _)| it.file_id == segment.file_id).map(|(_, bytes)| *bytes)
    }

    /// Returns the size up to which a segment's file is known to be synced.
    pub(crate) fn synced_bytes_of(&self, segment: &Segment) -> u64 {
        let durable = self.durable_bytes.lock();
        let known = durable.as_ref().filter(|(it, _)| it.file_id == segment.file_id);
        known.map_or(0, |(it, _)| it.synced_bytes.load(Ordering::Acquire))
    }

    /// Notes that the sync journal has covered the log up to a size of `segment`.
    pub(crate) fn note_journaled(&self, segment: &JournaledSegment, size: u64) {
        if let Some((known, bytes)) = &mut *self.durable_bytes.lock()
            && known.file_id == segment.file_id
        {
            *bytes = size.max(*bytes);
        }
    }

    /// Notes that a sync has covered the log up to a size of `segment`.
    pub(crate) fn note_synced(
        &self,
        segment: &Segment,
        size: u64,
        partition: impl FnOnce() -> TopicPartition,
    ) {
        match &mut *self.durable_bytes.lock() {
            Some((known, bytes)) if known.file_id == segment.file_id => {
                known.synced_bytes.fetch_max(size, Ordering::AcqRel);
                *bytes = size.max(*bytes);
            }
            durable => {
                let journaled = JournaledSegment {
                    partition: partition(),
                    base_offset: segment.base_offset,
                    file_id: segment.file_id,
                    path: segment.path(SegmentFileKind::Log),
                    synced_bytes: size.into(),
                };
                *durable = Some((Arc::new(journaled), size));
            }
        }
    }

    pub(crate) fn mark_names_dirty(&self) {
        self.names_dirty.store(true, Ordering::Release);
    }

    pub(crate) fn are_names_dirty(&self) -> bool {
        self.names_dirty.load(Ordering::Acquire)
    }

    /// Returns whether the log's directory has unsynced entries, and clears the flag.
    pub(crate) fn take_names_dirty(&self) -> bool {
        self.names_dirty.swap(false, Ordering::AcqRel)
    }

    /// Whether this process has synced the file with the log's topic id.
    pub(crate) fn is_identity_synced(&self) -> bool {
        self.identity_synced.load(Ordering::Acquire)
    }

    pub(crate) fn note_identity_synced(&self) {
        self.identity_synced.store(true, Ordering::Release);
    }

    /// Requests a sync if `flush.messages` or `flush.ms` requires one before the next tick.
    /// `flush.messages=1` needs no request, because the append waits for its sync.
    #[inline]
    pub(crate) fn request_sync(&self, log: &PublishedLog, number: LogNumber, config: &LogConfig) {
        let unsynced = || log.log_end().0.abs_diff(self.recovery_point().0);
        let is_counted = (2..i64::MAX as u64).contains(&config.flush_messages);
        let (urgency, after) = if is_counted && unsynced() >= config.flush_messages {
            (SYNC_REQUESTED_NOW, Duration::ZERO)
        } else if u128::from(config.flush_ms) < SYNC_INTERVAL.as_millis() {
            (SYNC_SCHEDULED, Duration::from_millis(config.flush_ms))
        } else {
            return;
        };
        if self.sync_request.fetch_max(urgency, Ordering::AcqRel) < urgency {
            log.environment.maintenance.schedule_sync(number, Instant::now() + after);
        }
    }

    /// Records that a requested sync has started, so that later appends request another.
    pub(crate) fn sync_started(&self) {
        self.sync_request.store(SYNC_NOT_REQUESTED, Ordering::Release);
    }
}

/// While it exists, the log is neither synced nor written to the sync journal.
pub(crate) struct SyncExclusion<'a> {
    recovery_point: &'a AtomicI64,
    _sync: MutexGuard<'a, SegmentSync>,
    _journaling: RwLockWriteGuard<'a, ()>,
}

impl SyncExclusion<'_> {
    /// Sets start and end after a truncation, which alone lowers them.
    pub(crate) fn reset_offsets(&self, log: &PublishedLog, start: Offset, end: Offset) {
        assert!(start <= end, "a log cannot start at {start} and end at {end}");
        log.set_bounds(start, end);
        self.recovery_point.fetch_min(end.0, Ordering::AcqRel);
        self.recovery_point.fetch_max(start.0, Ordering::AcqRel);
    }
}

/// State carried from one sync of the segments to the next.
#[derive(Debug, Default)]
pub(crate) struct SegmentSync {
    /// Until the first sync of a recovered log: the segments that may not be on the disk.
    pub(crate) inherited: Option<Vec<InheritedSegment>>,
}

/// A segment as recovery has found it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InheritedSegment {
    pub(crate) base_offset: Offset,
    pub(crate) size: u64,
    /// The position from which recovery has verified the batches.
    pub(crate) checked_from: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_exclusion_holds_back_the_journal() {
        let durability = Durability::new(Offset::ZERO);
        let sync = durability.lock();
        assert!(durability.try_begin_journaling().is_some());
        drop(sync);
        let _exclusion = durability.exclude_syncs();
        assert!(durability.try_begin_journaling().is_none());
        assert!(durability.try_lock().is_none());
    }
}
