//! Schedules the periodic visit of idle partitions, on both sides of a fetch session.
//!
//! A sweep records a follower's liveness, and finds changes that wake no fetch. It proceeds in
//! small steps, so that no fetch is delayed by a visit of thousands of partitions.

use std::time::{Duration, Instant};

/// The shortest time between two steps, unless a whole sweep takes less.
const STEP: Duration = Duration::from_millis(100);

/// Returns the duration of a sweep over this many partitions. Visiting one takes some
/// microseconds, so sweeps use less than a percent of a core.
pub fn sweep_interval(partitions: usize) -> Duration {
    Duration::from_millis((10 * partitions as u64).clamp(500, 10_000))
}

/// Returns the longest sweep for a follower whose fetches wait for `max_wait`. An idle partition's
/// follower counts as caught up as of its last visit, which must therefore be well within `max_lag`
/// when a record arrives.
pub fn max_follower_sweep_interval(max_lag: Duration, max_wait: Duration) -> Duration {
    max_lag.saturating_sub(max_wait) / 4
}

/// The progress of a sweep over a list.
#[derive(Debug)]
pub struct Sweep {
    stepped_at: Instant,
    next: usize,
}

impl Sweep {
    /// Starts a sweep over a list whose entries have just been visited.
    pub fn new(now: Instant) -> Self {
        Self { stepped_at: now, next: 0 }
    }

    /// Returns the indexes that are due, so that each of `count` is visited once per `interval`.
    pub fn step(
        &mut self,
        count: usize,
        interval: Duration,
        now: Instant,
    ) -> impl Iterator<Item = usize> + use<> {
        let elapsed = now.saturating_duration_since(self.stepped_at);
        let due = if elapsed >= interval {
            count
        } else if elapsed >= STEP {
            (count as f64 * elapsed.div_duration_f64(interval)).ceil() as usize
        } else {
            0
        };
        let first = self.next;
        if due > 0 {
            (self.stepped_at, self.next) = (now, (first + due) % count);
        }
        (first..first + due).map(move |index| index % count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sweep_visits_everything_in_small_steps() {
        let (began_at, interval) = (Instant::now(), 8 * STEP);
        let mut sweep = Sweep::new(began_at);
        assert_eq!(sweep.step(80, interval, began_at + STEP / 2).count(), 0);
        let steps: Vec<Vec<usize>> =
            (1..=8).map(|n| sweep.step(80, interval, began_at + n * STEP).collect()).collect();
        assert!(steps.iter().all(|step| step.len() == 10), "{steps:?}");
        assert_eq!(steps.concat(), (0..80).collect::<Vec<_>>());
        assert_eq!(sweep.step(80, interval, began_at + 3 * interval).count(), 80);
    }
}
