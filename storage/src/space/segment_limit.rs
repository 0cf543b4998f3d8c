//! The segment size at which retention and DeleteRecords can free space.
//!
//! Only whole segments are removed, so each log may keep up to a segment of deleted records. The
//! limit keeps all of those together below an eighth of the disk. Small logs are not counted, so
//! that thousands of them do not make a busy one roll all the time.

use std::collections::HashSet;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

/// No segment is larger than the disk divided by this.
pub(super) const MIN_SEGMENTS: u64 = 32;
/// The disk has room for this many segments of each large log.
const SEGMENTS_PER_LOG: u64 = 8;
/// A log is large from the size of the disk divided by this.
const LARGE_LOG_SHARE: u64 = 4096;
/// Below this, the blocks of a segment's other files would take much of the disk.
const MIN_LIMIT_BYTES: u64 = 256 << 10;

#[derive(Debug)]
pub(super) struct SegmentLimit {
    bytes: AtomicU64,
    /// By log number.
    large_logs: Mutex<HashSet<u64>>,
}

impl SegmentLimit {
    pub(super) fn new() -> Self {
        Self { bytes: AtomicU64::new(u64::MAX), large_logs: Mutex::default() }
    }

    #[inline]
    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(super) fn note_log(&self, log: u64, log_bytes: u64, total_bytes: u64) {
        let mut logs = self.large_logs.lock();
        let is_large = log_bytes > total_bytes / LARGE_LOG_SHARE;
        let has_changed = if is_large { logs.insert(log) } else { logs.remove(&log) };
        drop(logs);
        if has_changed {
            self.update(total_bytes);
        }
    }

    /// `total_bytes` is 0 for a disk that does not report its size.
    pub(super) fn update(&self, total_bytes: u64) {
        let segments = MIN_SEGMENTS.max(SEGMENTS_PER_LOG * self.large_logs.lock().len() as u64);
        let bytes = MIN_LIMIT_BYTES.max(total_bytes / segments);
        self.bytes.store(if total_bytes == 0 { u64::MAX } else { bytes }, Ordering::Relaxed);
    }
}
