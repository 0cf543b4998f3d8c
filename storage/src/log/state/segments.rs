//! The list of a log's segments.
//!
//! It is never empty, and readers load it without a lock. A roll adds to its end. Every other
//! change needs the lock `replacing`, and threads that waited for that lock reload the list.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use arc_swap::{ArcSwap, Guard};
use milena_protocol::ids::Offset;
use parking_lot::{Mutex, MutexGuard};

use crate::segment::Segment;

/// Segments in the order of their offsets; the last one is active. Never empty.
pub(crate) type SegmentList = Vec<Arc<Segment>>;

#[derive(Debug)]
pub(crate) struct LogSegments {
    list: ArcSwap<SegmentList>,
    /// The size of all segments but the last.
    sealed_bytes: AtomicU64,
    replacing: Mutex<()>,
    compacting: Mutex<()>,
    truncation_count: AtomicU64,
    /// Whether the log is being copied to another directory.
    is_copied: AtomicBool,
    /// The number of copies started.
    copy_count: AtomicU64,
}

impl LogSegments {
    pub(super) fn new(segments: SegmentList) -> Self {
        Self {
            sealed_bytes: AtomicU64::new(sealed_bytes(&segments)),
            list: ArcSwap::from_pointee(segments),
            replacing: Mutex::default(),
            compacting: Mutex::default(),
            truncation_count: AtomicU64::new(0),
            is_copied: AtomicBool::new(false),
            copy_count: AtomicU64::new(0),
        }
    }

    /// Returns the list, for a short use.
    #[inline]
    pub(crate) fn load(&self) -> Guard<Arc<SegmentList>> {
        self.list.load()
    }

    #[inline]
    pub(crate) fn load_full(&self) -> Arc<SegmentList> {
        self.list.load_full()
    }

    pub(crate) fn active(&self) -> Arc<Segment> {
        let segments = self.load();
        Arc::clone(segments.last().expect("a log has at least its active segment"))
    }

    /// Returns the total size of all batches, in bytes.
    pub(crate) fn size_bytes(&self) -> u64 {
        let active = self.active().size();
        self.sealed_bytes.load(Ordering::Acquire) + active
    }

    /// The base offsets of the sealed segments whose files are not in their final form.
    pub(crate) fn unfinished(&self) -> Vec<Offset> {
        let segments = self.load();
        let sealed = segments.iter().rev().skip(1).rev();
        let unfinished = sealed.filter(|segment| !segment.finished.load(Ordering::Acquire));
        unfinished.map(|segment| segment.base_offset).collect()
    }

    /// Whether a scan has found damage that is not repaired yet.
    pub(crate) fn is_damaged(&self) -> bool {
        self.load().iter().any(|segment| !segment.integrity.damage.lock().is_empty())
    }

    /// Takes `replacing`: no other thread removes or replaces a segment, or moves the log.
    pub(crate) fn lock(&self) -> MutexGuard<'_, ()> {
        self.replacing.lock()
    }

    pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, ()>> {
        self.replacing.try_lock()
    }

    /// Takes `compacting`, unless the log is being compacted or a repair is being committed.
    pub(crate) fn try_lock_compaction(&self) -> Option<MutexGuard<'_, ()>> {
        self.compacting.try_lock()
    }

    /// Adds the next active segment. The caller holds `tail`.
    pub(crate) fn push(&self, new: Arc<Segment>) {
        let old = self.active();
        assert!(old.base_offset < new.base_offset, "a new segment does not follow the active one");
        let mut segments = SegmentList::clone(&self.load());
        segments.push(new);
        self.sealed_bytes.fetch_add(old.size(), Ordering::AcqRel);
        self.list.store(Arc::new(segments));
    }

    /// Publishes another list. The caller holds `replacing` and `tail`.
    pub(crate) fn replace(&self, segments: SegmentList) {
        assert!(self.replacing.is_locked(), "segments are replaced without their lock");
        let bytes = sealed_bytes(&segments);
        self.list.store(Arc::new(segments));
        self.sealed_bytes.store(bytes, Ordering::Release);
    }

    /// The caller holds `replacing`, under which other work compares the count before it commits.
    pub(crate) fn note_truncation(&self) {
        assert!(self.replacing.is_locked(), "segments are truncated without their lock");
        self.truncation_count.fetch_add(1, Ordering::AcqRel);
    }

    /// How often the log was truncated since it was opened.
    pub(crate) fn truncation_count(&self) -> u64 {
        self.truncation_count.load(Ordering::Acquire)
    }

    /// Starts or resumes a segment-by-segment copy of the log. Until it ends, compaction removes
    /// neither tombstones nor markers, because the copy may already have the older records, which
    /// would reappear. A running pass ends without further changes.
    pub(crate) fn begin_copy(&self) {
        let _alone = self.replacing.lock();
        self.is_copied.store(true, Ordering::Release);
        self.copy_count.fetch_add(1, Ordering::AcqRel);
    }

    pub(crate) fn end_copy(&self) {
        self.is_copied.store(false, Ordering::Release);
    }

    /// Returns whether a copy is in progress, and its sequence number.
    pub(crate) fn copies(&self) -> (bool, u64) {
        let count = self.copy_count.load(Ordering::Acquire);
        (self.is_copied.load(Ordering::Acquire), count)
    }
}

fn sealed_bytes(segments: &[Arc<Segment>]) -> u64 {
    let (_, sealed) = segments.split_last().expect("a log has at least its active segment");
    sealed.iter().map(|segment| segment.size()).sum()
}
