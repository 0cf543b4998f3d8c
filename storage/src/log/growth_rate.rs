//! What a log knows of its growth: its pace, and the file of its next segment.

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::disk::map::MapWriter;

/// The time for which a busy log has space.
pub(crate) const AHEAD: Duration = Duration::from_secs(10);
/// How many times the last step the next one may be, because a burst says little.
const STEP_GROWTH: usize = 8;

/// How fast a log grows, from the time that it took to fill its last piece of space.
#[derive(Debug)]
pub(crate) struct GrowthPace {
    /// When the piece was taken, and how large it is.
    pub(crate) taken_at: Instant,
    pub(crate) taken_bytes: usize,
    /// What the log is expected to take in [`AHEAD`].
    pub(crate) ahead_bytes: usize,
}

impl GrowthPace {
    pub(crate) fn new() -> Self {
        Self { taken_at: Instant::now(), taken_bytes: 0, ahead_bytes: 0 }
    }

    /// The last piece is full: tells how much the log will take in [`AHEAD`].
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
    /// It will be made when it is needed.
    #[default]
    Unprepared,
    /// A thread of the directory was asked to make it, with so many bytes of space.
    Requested(usize),
    /// It is there, and has no offset yet.
    Prepared(PreparedSegment),
}

/// An empty file with space, mapped to be written to.
#[derive(Debug)]
pub(crate) struct PreparedSegment {
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<File>,
    pub(crate) writer: MapWriter,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A burst would take a gigabyte of the disk, or a steady log stall every few seconds.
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
