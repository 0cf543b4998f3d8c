//! Spaces out the fetches of the replicas that the balancer copies.
//!
//! Their quota limits only the average of many seconds, and allows bursts at the disks' full speed.
//! So the replicas take turns, one response each, and yield as [`BackgroundPacer`] does. They
//! always do, because the appends of the source are unknown here.
//!
//! From the moment a copy has caught up, producers wait for its fetches and syncs, and for the
//! metadata that completes its move. The other copies share its lane and disk, so they pause then.

use std::time::Duration;

use milena_cluster::time::MonotonicTime;
use milena_storage::BackgroundPacer;
use tokio::time::Instant;

/// The time that a copy which has caught up gets for joining the ISR: about twenty syncs of a cloud
/// volume.
const JOIN_TIME: Duration = Duration::from_millis(50);

/// One fetch of a copy.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CopyStep {
    /// The bytes that count against the quota.
    pub(crate) bytes: usize,
    /// The whole time, which includes the source's disk.
    pub(crate) time: Duration,
    /// The part of it in which this broker's disk wrote the records.
    pub(crate) write_time: Duration,
}

/// The turns of all copies to a broker.
#[derive(Debug)]
pub(crate) struct CopyTurns {
    pub(crate) bytes_per_second: i64,
    last_turn_at: Option<Instant>,
    /// No turn begins before this.
    pub(crate) paused_until: MonotonicTime,
}

impl CopyTurns {
    pub(crate) fn new() -> Self {
        Self { bytes_per_second: i64::MAX, last_turn_at: None, paused_until: MonotonicTime(0) }
    }

    /// Pauses the copies, because one of them has caught up.
    pub(crate) fn yield_to_join(&mut self, now: MonotonicTime) {
        self.paused_until = now.plus(JOIN_TIME);
    }

    /// Returns how long a replica waits after a step that ends `now`. Turns are short, so that a
    /// raised rate applies soon. The quota enforces a low one.
    pub(crate) fn take(&mut self, step: CopyStep, now: Instant) -> Duration {
        let seconds = step.bytes as f64 / self.bytes_per_second.max(1) as f64;
        let length = Duration::from_secs_f64(seconds).max(2 * step.write_time);
        let began_at = now.checked_sub(step.time).unwrap_or(now);
        let previous_at = self.last_turn_at.map_or(began_at, |at| at.max(began_at));
        let turn_at = previous_at + length.min(BackgroundPacer::MAX_PAUSE);
        self.last_turn_at = Some(turn_at);
        turn_at.saturating_duration_since(now).max(step.time.min(BackgroundPacer::MAX_PAUSE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The waits in milliseconds of three replicas that got a megabyte each in one response.
    fn waits(bytes_per_second: i64, time_ms: u64, write_ms: u64) -> [u128; 3] {
        let (mut turns, now) = (CopyTurns { bytes_per_second, ..CopyTurns::new() }, Instant::now());
        let [time, write_time] = [time_ms, write_ms].map(Duration::from_millis);
        let step = CopyStep { bytes: 1_000_000, time, write_time };
        [step; 3].map(|step| turns.take(step, now).as_millis())
    }

    #[test]
    fn replicas_fetch_one_after_another_at_the_rate() {
        assert_eq!(waits(50_000_000, 2, 1), [18, 38, 58]);
    }

    #[test]
    fn all_copies_together_leave_a_slow_target_half_of_its_time() {
        assert_eq!(waits(50_000_000, 30, 30), [30, 90, 150]);
    }

    #[test]
    fn a_slow_source_gets_a_pause_as_long_as_the_fetch() {
        assert_eq!(waits(i64::MAX, 40, 0), [40; 3]);
    }

    #[test]
    fn neither_a_low_rate_nor_a_pause_of_the_disk_books_a_distant_turn() {
        assert_eq!(waits(1, 0, 0), [100, 200, 300]);
        assert_eq!(waits(i64::MAX, 4_000, 4_000), [100; 3]);
    }
}
