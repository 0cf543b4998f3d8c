//! Tracks a log's growth rate and the prepared file of its next segment.

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::disk::map::MapWriter;

/// How far ahead a busy log preallocates space.
pub(crate) const AHEAD: Duration = Duration::from_secs(10);
/// The maximum ratio between successive allocations, because a burst is a poor predictor.
const STEP_GROWTH: usize = 8;

/// A log's growth rate, estimated from the time it took to fill its last allocation.
#[derive(Debug)]
pub(crate) struct GrowthPace {
    /// When the last allocation was made; its size follows.
    pub(crate) taken_at: Instant,
    pub(crate) taken_bytes: usize,
    /// The number of bytes that the log is expected to grow by in [`AHEAD`].
    pub(crate) ahead_bytes: usize,
}

impl GrowthPace {
    pub(crate) fn new() -> Self {
        Self { taken_at: Instant::now(), taken_bytes: 0, ahead_bytes: 0 }
    }

    /// Records that the last allocation is full, and returns the expected growth in [`AHEAD`].
    pub(crate) fn filled(&mut self, now: Instant) -> usize {
        let lasted = now.saturating_duration_since(self.taken_at).as_secs_f64();
        let paced = self.taken_bytes as f64 * AHEAD.as_secs_f64() / lasted.max(1e-6);
        self.ahead_bytes = (paced as usize).min(self.taken_bytes.saturating_mul(STEP_GROWTH));
        self.ahead_bytes
    }

    pub(crate) fn took(&mut self, bytes: usize, now: Instant) {
        self.taken_at = now;
        self.taken_bytes = bytes;
    }
}

/// The file of the segment after the active one.
#[derive(Debug, Default)]
pub(crate) enum NextSegment {
    /// It will be created on demand.
    #[default]
    Unprepared,
    /// A background thread was requested to create it, with this many bytes allocated.
    Requested(usize),
    /// It exists but has no base offset yet.
    Prepared(PreparedSegment),
}

/// An empty, preallocated file, mapped for writing.
#[derive(Debug)]
pub(crate) struct PreparedSegment {
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<File>,
    pub(crate) writer: MapWriter,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A burst must not allocate a gigabyte, and a steady log must not stall every few seconds.
    #[test]
    fn the_pace_of_a_log_decides_how_much_it_takes_ahead() {
        let began = Instant::now();
        let second = Duration::from_secs(1);
        let mut pace = GrowthPace { taken_at: began, taken_bytes: 1 << 20, ahead_bytes: 0 };
        let most = pace.filled(began + second / 1000);
        assert_eq!(most, 8 << 20, "at most eight times the last step");
        pace.took(8 << 20, began);
        assert_eq!(pace.filled(began + 2 * second), 40 << 20);
        pace.took(8 << 20, began);
        assert_eq!(pace.filled(began + 80 * second), 1 << 20);
    }
}
