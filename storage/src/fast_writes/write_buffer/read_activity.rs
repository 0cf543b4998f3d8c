//! What the buffer knows of a log's readers: whether there are any, and what they still need.
//!
//! All of it is a hint: if it is stale, a reader goes to the disk or a chunk stays longer than
//! needed. So neither a read nor an append waits here.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8};

use milena_protocol::ids::Offset;
use parking_lot::Mutex;

use super::reader_positions::{LogSample, ReaderId, ReaderPositions};

/// The number of ticks, of a second each, for which a read counts.
const ACTIVE_TICKS: u8 = 30;

#[derive(Debug)]
pub(crate) struct ReadActivity {
    ticks_left: AtomicU8,
    has_positions: AtomicBool,
    needs_page_cache: AtomicBool,
    needed_from: AtomicI64,
    /// Only a busy log has them.
    positions: Mutex<Option<Box<ReaderPositions>>>,
}

impl Default for ReadActivity {
    fn default() -> Self {
        let (ticks_left, has_positions, needs_page_cache, positions) = Default::default();
        let needed_from = AtomicI64::new(i64::MAX);
        Self { ticks_left, has_positions, needs_page_cache, needed_from, positions }
    }
}

impl ReadActivity {
    /// Writes at most once per tick, so that readers can share the cache line.
    #[inline]
    pub(crate) fn note_read(&self) {
        if self.ticks_left.load(Relaxed) != ACTIVE_TICKS {
            self.ticks_left.store(ACTIVE_TICKS, Relaxed);
        }
    }

    /// Notes that the log is fast enough for the buffer, so that its readers' positions matter.
    /// `now` is in seconds of the environment's clock.
    pub(crate) fn note_busy(&self, now: u32) {
        let Some(mut positions) = self.positions.try_lock() else { return };
        positions.get_or_insert_with(|| Box::new(ReaderPositions::new(now))).note_busy(now);
        self.has_positions.store(true, Relaxed);
    }

    #[inline]
    pub(crate) fn has_positions(&self) -> bool {
        self.has_positions.load(Relaxed)
    }

    /// Notes that a reader continues at `offset`, in a log that ends at `end`.
    #[inline(never)]
    pub(crate) fn note_position(&self, reader: ReaderId, offset: Offset, end: Offset) {
        if let Some(Some(positions)) = self.positions.try_lock().as_deref_mut() {
            positions.note(reader, offset, end);
            self.publish_needed(positions.needed_from());
        }
    }

    /// Call it about once a second. `sample` is called only for a busy log.
    pub(crate) fn tick(&self, sample: impl FnOnce() -> LogSample) {
        let _ = self.ticks_left.try_update(Relaxed, Relaxed, |left| left.checked_sub(1));
        if !self.has_positions() {
            return;
        }
        let (sample, mut positions) = (sample(), self.positions.lock());
        let is_lagging = positions.as_mut().is_some_and(|it| it.review(sample));
        positions.take_if(|it| it.is_obsolete());
        self.has_positions.store(positions.is_some(), Relaxed);
        self.needs_page_cache.store(is_lagging && positions.is_some(), Relaxed);
        self.publish_needed(positions.as_ref().and_then(|it| it.needed_from()));
    }

    fn publish_needed(&self, from: Option<Offset>) {
        self.needed_from.store(from.map_or(i64::MAX, |offset| offset.0), Relaxed);
    }

    pub(super) fn has_readers(&self) -> bool {
        self.ticks_left.load(Relaxed) > 0
    }

    /// Whether a reader has yet to pass `offset`.
    pub(super) fn is_needed(&self, offset: Offset) -> bool {
        self.needed_from.load(Relaxed) <= offset.0
    }

    /// Whether a reader lags, so that the log must not bypass the page cache.
    pub(crate) fn needs_page_cache(&self) -> bool {
        self.needs_page_cache.load(Relaxed)
    }
}
