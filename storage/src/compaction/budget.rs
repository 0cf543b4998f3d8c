//! Memory and IO limits of a compaction pass.

use std::time::{Duration, Instant};

use milena_protocol::ids::Offset;

/// The size of one entry in the offset map, in bytes.
pub(super) const ENTRY_BYTES: u64 = 24;

/// The memory budget of one pass. Compressed batches need up to three times the filter's
/// `IN_MEMORY_BYTES` in addition, for the original, filtered and recompressed batch, or the size of
/// their largest record.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CompactionBudget {
    /// The size of the offset map in bytes: `log.cleaner.dedupe.buffer.size` divided by the number
    /// of threads. A pass over more keys takes several rounds.
    pub dedupe_buffer_bytes: u64,
    /// The maximum fill ratio of the offset map: `log.cleaner.io.buffer.load.factor`.
    pub load_factor: f64,
    /// The IO buffer size in bytes: `log.cleaner.io.buffer.size` divided by the number of threads.
    pub io_buffer_bytes: usize,
}

impl Default for CompactionBudget {
    fn default() -> Self {
        Self { dedupe_buffer_bytes: 128 << 20, load_factor: 0.9, io_buffer_bytes: 512 << 10 }
    }
}

impl CompactionBudget {
    /// Returns the total and usable number of entries for a range with at most `keys_at_most` keys.
    /// At least one key always fits, so that every pass makes progress.
    pub(super) fn entries(&self, keys_at_most: u64) -> (usize, usize) {
        let load = self.load_factor.clamp(0.1, 0.95);
        let affordable = (self.dedupe_buffer_bytes / ENTRY_BYTES).max(2);
        let wanted = ((keys_at_most as f64 / load) as u64).saturating_add(2);
        let entries = usize::try_from(affordable.min(wanted)).unwrap_or(usize::MAX);
        (entries, ((entries as f64 * load) as usize).clamp(1, entries - 1))
    }

    /// Returns the part of the buffer that is for the superseded offsets below `end`: none if all
    /// keys fit into the map, and otherwise a good bit for each offset, up to a quarter.
    pub(super) fn superseded_bytes(&self, keys_at_most: u64, end: Offset) -> u64 {
        if self.entries(keys_at_most).1 as u64 >= keys_at_most {
            return 0;
        }
        (end.0.unsigned_abs() / 7).min(self.dedupe_buffer_bytes / 4)
    }

    /// Returns the number of bytes to read or write at a time.
    pub(super) fn step_bytes(&self) -> usize {
        (self.io_buffer_bytes / 2).clamp(16 << 10, 64 << 20)
    }
}

/// Limits cleaner IO to `log.cleaner.io.max.bytes.per.second`, across all threads that share it.
///
/// After each transfer, a thread queries how long to sleep. Bursts of up to one second's worth are
/// allowed; unused time does not accumulate beyond that.
#[derive(Debug)]
pub struct IoThrottle {
    bytes_per_second: f64,
    /// When all transfers so far would have completed at the configured rate.
    paid_until: Option<Instant>,
}

impl IoThrottle {
    /// Creates a throttle with the given rate.
    pub fn new(bytes_per_second: f64) -> Self {
        Self { bytes_per_second, paid_until: None }
    }

    /// Changes the rate. A higher one cancels the delay that earlier transfers have built up.
    pub fn set_limit(&mut self, bytes_per_second: f64) {
        if bytes_per_second > self.bytes_per_second {
            self.paid_until = None;
        }
        self.bytes_per_second = bytes_per_second;
    }

    /// Accounts for `bytes` transferred and returns how long to sleep.
    pub fn throttle_delay(&mut self, now: Instant, bytes: u64) -> Duration {
        const BURST: Duration = Duration::from_secs(1);
        const LONGEST: Duration = Duration::from_secs(3600);
        let seconds = bytes as f64 / self.bytes_per_second.max(1.0);
        let cost = Duration::try_from_secs_f64(seconds).unwrap_or(LONGEST).min(LONGEST);
        let earliest = now.checked_sub(BURST).unwrap_or(now);
        let paid_until = self.paid_until.map_or(earliest, |at| at.max(earliest)) + cost;
        self.paid_until = Some(paid_until);
        paid_until.saturating_duration_since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Also checks that a small log gets a small map.
    #[test]
    fn the_map_stays_within_its_bytes() {
        let budget = CompactionBudget { dedupe_buffer_bytes: 24_000, ..Default::default() };
        assert_eq!(budget.entries(u64::MAX), (1000, 900));
        assert_eq!(budget.entries(90), (102, 91));
        let none = CompactionBudget { dedupe_buffer_bytes: 0, load_factor: 9.0, ..budget };
        assert_eq!(none.entries(u64::MAX), (2, 1));
    }

    /// The cleaner must not starve producers and consumers of disk bandwidth.
    #[test]
    fn io_keeps_its_pace() {
        let mut pace = IoThrottle::new(1000.0);
        let start = Instant::now();
        let after = |millis| start + Duration::from_millis(millis);
        assert_eq!(pace.throttle_delay(start, 1000), Duration::ZERO);
        assert_eq!(pace.throttle_delay(start, 500), Duration::from_millis(500));
        assert_eq!(pace.throttle_delay(after(500), 1000), Duration::from_secs(1));
        assert_eq!(pace.throttle_delay(after(60_000), 1500), Duration::from_millis(500));
        pace.set_limit(f64::MAX);
        assert_eq!(pace.throttle_delay(after(60_000), u64::MAX), Duration::ZERO);
    }
}
