//! What the writer of a log changes, and the locks on it and on the length of the active file.
//!
//! A background thread changes that length without the tail's lock, but begins under it. So after
//! [`TailLock::wait_for_resize`], the length stays for as long as the caller holds the tail.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use milena_protocol::ids::{Offset, Timestamp};
use parking_lot::{Mutex, MutexGuard};

use crate::config::LogConfig;
use crate::index::producers::ProducerStateManager;
use crate::log::buffering::Buffering;
use crate::log::growth_rate::{GrowthPace, NextSegment};
use crate::log::published::PublishedWriter;
use crate::marks::LogMark;
use crate::segment::{Segment, TimestampOffset};

/// The size from which the queue of a log's snapshots does not become longer.
const MAX_QUEUED_SNAPSHOT_BYTES: usize = 256 << 10;

/// The lock of a [`LogTail`], which remembers that no transaction is open until it is taken again.
#[derive(Debug)]
pub(crate) struct TailLock {
    tail: Mutex<LogTail>,
    /// Changes only under the lock.
    is_decided: AtomicBool,
    /// Held by a background thread that extends or trims the active segment's file.
    resizing: Mutex<()>,
}

impl TailLock {
    pub(super) fn new(tail: LogTail) -> Self {
        Self {
            tail: Mutex::new(tail),
            is_decided: AtomicBool::new(false),
            resizing: Mutex::default(),
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, LogTail> {
        let tail = self.tail.lock();
        self.is_decided.store(false, Ordering::Release);
        tail
    }

    pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, LogTail>> {
        self.tail.try_lock().inspect(|_| self.is_decided.store(false, Ordering::Release))
    }

    #[cfg(test)]
    pub(crate) fn is_locked(&self) -> bool {
        self.tail.is_locked()
    }

    /// Releases the lock, and returns [`Self::first_undecided_offset`].
    pub(crate) fn unlock(&self, tail: MutexGuard<'_, LogTail>) -> Option<Offset> {
        let undecided = tail.producers.first_undecided_offset();
        self.is_decided.store(undecided.is_none(), Ordering::Release);
        undecided
    }

    /// Returns the offset from which transactions are open, or may be.
    #[inline]
    pub(crate) fn first_undecided_offset(&self) -> Option<Offset> {
        if self.is_decided.load(Ordering::Acquire) { None } else { self.unlock(self.lock()) }
    }

    /// Exchanges the tail's lock for the one on the length of the active segment's file.
    pub(crate) fn begin_resize(&self, tail: MutexGuard<'_, LogTail>) -> MutexGuard<'_, ()> {
        assert!(std::ptr::eq(MutexGuard::mutex(&tail), &self.tail), "the tail of another log");
        let resizing = self.resizing.lock();
        drop(tail);
        resizing
    }

    /// Waits until a running change of the file's length has ended.
    pub(crate) fn wait_for_resize(&self) {
        drop(self.resizing.lock());
    }

    /// Takes both locks, so that neither the file's bytes nor its length change.
    pub(crate) fn lock_file(&self) -> (MutexGuard<'_, LogTail>, MutexGuard<'_, ()>) {
        (self.lock(), self.resizing.lock())
    }

    /// Drops the writer, and waits until no other thread changes the length of its file.
    pub(crate) fn close_writer(&self, tail: &mut LogTail) {
        (tail.writer, tail.active) = (None, None);
        self.wait_for_resize();
    }
}

/// What an append keeps of the active segment for the next one.
#[derive(Debug)]
pub(crate) struct ActiveSegment {
    pub(crate) segment: Arc<Segment>,
    /// The size of its larger index with one more entry.
    pub(crate) next_index_bytes: usize,
}

/// State that only the writer changes and that background threads read briefly.
#[derive(Debug)]
pub(crate) struct LogTail {
    pub(crate) writer: Option<PublishedWriter>,
    /// `None` from a roll or a truncation until the next append.
    pub(crate) active: Option<ActiveSegment>,
    /// The same as the published configuration.
    pub(crate) config: Arc<LogConfig>,
    /// The written mark.
    pub(crate) mark: LogMark,
    pub(crate) buffering: Buffering,
    /// The active segment's file ends where its batches end.
    pub(crate) is_trimmed: bool,
    /// The log has kept its writer, but the directory's threads may no longer visit it.
    pub(crate) is_parked: bool,
    pub(crate) producers: ProducerStateManager,
    pub(crate) producers_changed: bool,
    /// The next save must replace the files of the log end, which have removed producers.
    pub(crate) are_saved_producers_outdated: bool,
    pub(crate) epochs_changed: bool,
    pub(crate) bytes_since_index: usize,
    pub(crate) largest: TimestampOffset,
    /// Largest timestamp of the active segment's first batch, which its age counts from.
    pub(crate) first_timestamp: Option<Timestamp>,
    pub(crate) created_at: Timestamp,
    pub(crate) pace: GrowthPace,
    pub(crate) next: NextSegment,
    /// Producer snapshots of rolls that are not in their files yet.
    pub(crate) snapshots: Vec<(Offset, Bytes)>,
}

impl LogTail {
    /// Queues the producer snapshot of a roll. If rolls outrun the disk, it replaces the previous
    /// one, whose state can be derived from the snapshot before.
    pub(crate) fn queue_snapshot(&mut self, offset: Offset) {
        let queued_bytes: usize = self.snapshots.iter().map(|(_, bytes)| bytes.len()).sum();
        if queued_bytes > MAX_QUEUED_SNAPSHOT_BYTES {
            self.snapshots.pop();
        }
        self.snapshots.push((offset, self.producers.encode().into()));
    }
}
