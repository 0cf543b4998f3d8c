//! Whether a log has readers, for whom its written chunks are worth keeping.

use std::sync::atomic::{AtomicU8, Ordering};

/// The number of ticks, of a second each, for which a read counts.
const ACTIVE_TICKS: u8 = 30;

/// A hint: if it is stale, a reader goes to the disk or a chunk stays longer than needed.
#[derive(Debug, Default)]
pub(crate) struct ReadActivity {
    ticks_left: AtomicU8,
}

impl ReadActivity {
    /// Writes at most once per tick, so that readers can share the cache line.
    #[inline]
    pub(crate) fn note_read(&self) {
        if self.ticks_left.load(Ordering::Relaxed) != ACTIVE_TICKS {
            self.ticks_left.store(ACTIVE_TICKS, Ordering::Relaxed);
        }
    }

    pub(crate) fn tick(&self) {
        let decrement = |left: u8| left.checked_sub(1);
        let _ = self.ticks_left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, decrement);
    }

    pub(super) fn has_readers(&self) -> bool {
        self.ticks_left.load(Ordering::Relaxed) > 0
    }
}
