//! What every produce and fetch reads of a log. The offsets share one cache line.
//!
//! Readers hold this directly. When the log moves to another directory, it gets a successor, and
//! they follow that: each move costs an older reader one more load and keeps these few lines.

use std::ops::{Deref, DerefMut};
use std::sync::atomic::Ordering::{AcqRel, Acquire, Release};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use milena_protocol::ids::{LeaderEpoch, Offset};
use parking_lot::RwLock;

use crate::config::LogConfig;
use crate::disk::map::{MapWriter, SegmentMap};
use crate::environment::DirectoryEnvironment;
use crate::fast_writes::write_buffer::ReadActivity;
use crate::log::remote_bounds::RemoteBounds;
use crate::segment::Segment;

#[derive(Debug)]
#[repr(C, align(64))]
pub(crate) struct PublishedLog {
    successor: OnceLock<Arc<Self>>,
    /// The first offset on the disk.
    log_start: AtomicI64,
    log_end: AtomicI64,
    high_watermark: AtomicI64,
    durable_end: AtomicI64,
    /// The latest leader epoch or −1 in the low half, and a count of its stores in the high half.
    latest_epoch: AtomicU64,
    /// Its first field ends the cache line.
    pub(crate) remote: RemoteBounds,
    /// The active segment and its map, while it has a [`PublishedWriter`].
    written: RwLock<Option<(Arc<Segment>, Arc<SegmentMap>)>>,
    pub(crate) reads: Arc<ReadActivity>,
    deleted: AtomicBool,
    /// The current configuration. Batches are validated against it without the writer's lock.
    pub(crate) config: ArcSwap<LogConfig>,
    pub(crate) environment: Arc<DirectoryEnvironment>,
}

const _: () = assert!(std::mem::offset_of!(PublishedLog, remote) < 64);

impl PublishedLog {
    /// Creates that of an empty log at offset 0.
    pub(super) fn new(
        environment: Arc<DirectoryEnvironment>,
        config: Arc<LogConfig>,
        remote: RemoteBounds,
    ) -> Self {
        Self {
            successor: OnceLock::new(),
            log_start: AtomicI64::new(0),
            log_end: AtomicI64::new(0),
            high_watermark: AtomicI64::new(0),
            durable_end: AtomicI64::new(0),
            latest_epoch: AtomicU64::new(u32::MAX.into()),
            remote,
            written: RwLock::default(),
            reads: Arc::default(),
            deleted: AtomicBool::new(false),
            config: ArcSwap::new(config),
            environment,
        }
    }

    /// Follows the log to its current directory.
    #[inline]
    pub(super) fn current(&self) -> &Self {
        let mut current = self;
        while let Some(next) = current.successor.get() {
            current = next;
        }
        current
    }

    /// Call it before the successor takes its first append.
    pub(super) fn set_successor(&self, successor: Arc<Self>) {
        assert!(self.successor.set(successor).is_ok(), "a log has two successors");
    }

    #[inline]
    pub(crate) fn log_start(&self) -> Offset {
        Offset(self.log_start.load(Acquire))
    }

    /// The first offset of either tier.
    #[inline]
    pub(crate) fn earliest_offset(&self) -> Offset {
        self.remote.earliest(self.log_start())
    }

    #[inline]
    pub(crate) fn log_end(&self) -> Offset {
        Offset(self.log_end.load(Acquire))
    }

    #[inline]
    pub(crate) fn high_watermark(&self) -> Offset {
        Offset(self.high_watermark.load(Acquire))
    }

    /// Returns the offset below which everything is durable, in its segment or in the sync journal.
    #[inline]
    pub(crate) fn durable_end(&self) -> Offset {
        Offset(self.durable_end.load(Acquire))
    }

    #[inline]
    pub(crate) fn latest_epoch(&self) -> Option<LeaderEpoch> {
        epoch_of(self.latest_epoch.load(Acquire))
    }

    /// Returns the log end, if `epoch` was the latest while it was read. An epoch is published
    /// before its first record, so a reader that sees that record's end sees the change too.
    #[inline]
    pub(super) fn end_of_latest(&self, epoch: LeaderEpoch) -> Option<Offset> {
        let before = self.latest_epoch.load(Acquire);
        let end = self.log_end();
        (epoch_of(before) == Some(epoch) && self.latest_epoch.load(Acquire) == before)
            .then_some(end)
    }

    /// The caller holds the write lock of the epochs.
    pub(super) fn set_latest_epoch(&self, epoch: Option<LeaderEpoch>) {
        let count = (self.latest_epoch.load(Acquire) >> 32) + 1;
        let epoch = epoch.unwrap_or(LeaderEpoch::NONE).0.cast_unsigned();
        self.latest_epoch.store(count << 32 | u64::from(epoch), Release);
    }

    pub(crate) fn raise_log_start(&self, offset: Offset) {
        self.log_start.fetch_max(offset.0, AcqRel);
    }

    pub(crate) fn raise_journaled_end(&self, offset: Offset) {
        self.durable_end.fetch_max(offset.0, AcqRel);
    }

    /// The caller holds `tail`.
    pub(super) fn set_log_end(&self, offset: Offset) {
        self.log_end.store(offset.0, Release);
    }

    /// The caller holds `tail`.
    pub(super) fn set_high_watermark(&self, offset: Offset) {
        self.high_watermark.store(offset.0, Release);
    }

    /// Sets the start and the end, and moves the other offsets between them.
    pub(super) fn set_bounds(&self, start: Offset, end: Offset) {
        self.set_log_end(end);
        self.log_start.store(start.0, Release);
        self.remote.truncate(start, end);
        for offset in [&self.high_watermark, &self.durable_end] {
            offset.fetch_min(end.0, AcqRel);
            offset.fetch_max(start.0, AcqRel);
        }
    }

    pub(crate) fn is_deleted(&self) -> bool {
        self.deleted.load(Acquire)
    }

    pub(super) fn mark_deleted(&self) {
        self.deleted.store(true, Release);
    }

    /// Runs a short read of the segment that is being written, if there is one. Does not wait.
    pub(super) fn with_written<T>(
        &self,
        read: impl FnOnce(&Segment, &Arc<SegmentMap>) -> Option<T>,
    ) -> Option<T> {
        self.written.try_read()?.as_ref().and_then(|(segment, map)| read(segment, map))
    }
}

#[inline]
fn epoch_of(latest: u64) -> Option<LeaderEpoch> {
    Some(LeaderEpoch(latest as i32)).filter(|epoch| epoch.0 >= 0)
}

/// The writer of the active segment. Until it is dropped, readers find its map without a search.
#[derive(Debug)]
pub(crate) struct PublishedWriter {
    writer: MapWriter,
    log: Arc<PublishedLog>,
}

impl PublishedWriter {
    /// The log's previous writer must have been dropped.
    pub(super) fn new(log: &Arc<PublishedLog>, segment: &Arc<Segment>, writer: MapWriter) -> Self {
        let previous = log.written.write().replace((Arc::clone(segment), Arc::clone(writer.map())));
        assert!(previous.is_none(), "a log has two writers");
        Self { writer, log: Arc::clone(log) }
    }
}

impl Drop for PublishedWriter {
    fn drop(&mut self) {
        *self.log.written.write() = None;
    }
}

impl Deref for PublishedWriter {
    type Target = MapWriter;

    fn deref(&self) -> &MapWriter {
        &self.writer
    }
}

impl DerefMut for PublishedWriter {
    fn deref_mut(&mut self) -> &mut MapWriter {
        &mut self.writer
    }
}
