//! Tracks a log's growth rate and the prepared file of its next segment.

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::disk::map::MapWriter;
use crate::space::RunwayClaim;

/// How far ahead a busy log preallocates space.
pub(crate) const AHEAD: Duration = Duration::from_secs(10);
/// The maximum ratio of a prediction to the bytes that it rests on, because a burst may not last.
const STEP_GROWTH: usize = 8;
/// The number of batches that a log has space for, however slow it is.
const BATCHES_AHEAD: usize = 4;
/// The number of batches that share the cost of an allocation, unless they exceed the size below.
const BATCHES_PER_STEP: usize = 64;
const BATCHED_STEP_BYTES: usize = 1 << 20;

/// A log's growth rate, estimated from what it has appended between two allocations.
#[derive(Debug)]
pub(crate) struct GrowthPace {
    measured_at: Instant,
    appended_bytes: usize,
    pub(crate) batch_bytes: usize,
    /// Whether it has grown little in a recent second, which `ahead_bytes` may not show yet.
    pub(crate) is_slow: bool,
    /// The number of bytes that the log is expected to grow by in [`AHEAD`].
    pub(crate) ahead_bytes: usize,
    /// With less allocated space left, the log requests more. 0 from then until it has more.
    pub(crate) low_bytes: usize,
    pub(crate) claim: Option<RunwayClaim>,
}

impl GrowthPace {
    pub(crate) fn new() -> Self {
        Self {
            measured_at: Instant::now(),
            appended_bytes: 0,
            batch_bytes: 0,
            is_slow: false,
            ahead_bytes: 0,
            low_bytes: 0,
            claim: None,
        }
    }

    #[inline]
    pub(crate) fn note_batch(&mut self, bytes: usize) {
        self.appended_bytes += bytes;
        self.batch_bytes = bytes;
    }

    /// Updates and returns the expected growth in [`AHEAD`].
    pub(crate) fn measure(&mut self, now: Instant) -> usize {
        let bytes = std::mem::take(&mut self.appended_bytes);
        if bytes > 0 {
            let lasted = now.saturating_duration_since(self.measured_at).as_secs_f64();
            let paced = bytes as f64 * AHEAD.as_secs_f64() / lasted.max(1e-6);
            let most = bytes.saturating_mul(STEP_GROWTH).max(self.ahead_bytes);
            self.ahead_bytes = (paced as usize).min(most).max(self.batch_bytes * BATCHES_AHEAD);
        }
        self.measured_at = now;
        self.ahead_bytes
    }

    /// Returns the fewest bytes that are worth allocating for batches like the last one.
    pub(crate) fn least_step_bytes(&self) -> usize {
        self.batch_bytes.saturating_mul(BATCHES_PER_STEP).min(BATCHED_STEP_BYTES)
    }

    /// Notes that the file has grown by `bytes`. It grows again when six of ten seconds are left.
    pub(crate) fn note_allocation(&mut self, bytes: usize) {
        self.low_bytes = bytes / 10 * 6;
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
        let mut pace = GrowthPace::new();
        let mut append = |mebibytes: usize, millis| {
            (0..mebibytes << 4).for_each(|_| pace.note_batch(64 << 10));
            pace.measure(pace.measured_at + Duration::from_millis(millis))
        };
        assert_eq!(append(1, 1), 8 << 20, "at most eight times a burst");
        assert_eq!(append(8, 2000), 40 << 20);
        assert_eq!(append(1, 250), 40 << 20, "a short sample confirms the rate");
        assert_eq!(append(8, 80_000), 1 << 20);
        assert_eq!(append(1, 800_000), 256 << 10, "four batches");
    }
}
