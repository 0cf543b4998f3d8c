//! Times blocking work while it runs, because a call that hangs never reaches a histogram.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Times one kind of work on any number of threads. It takes a lock, so it suits syncs but not
/// appends.
#[derive(Debug, Default)]
pub struct WaitTimer(Mutex<Waits>);

#[derive(Debug, Default)]
struct Waits {
    running_since: Vec<Instant>,
    last: Duration,
}

impl WaitTimer {
    /// Counts work as running until the result is dropped.
    pub fn begin(&self) -> TimedWait<'_> {
        let began_at = Instant::now();
        self.0.lock().running_since.push(began_at);
        TimedWait { timer: self, began_at }
    }

    /// The age of the oldest work that is running; zero if there is none.
    pub fn oldest(&self) -> Duration {
        self.0.lock().running_since.iter().min().map_or(Duration::ZERO, Instant::elapsed)
    }

    /// The duration of the work that finished last; zero before the first.
    pub fn last(&self) -> Duration {
        self.0.lock().last
    }
}

#[derive(Debug)]
#[must_use]
pub struct TimedWait<'a> {
    timer: &'a WaitTimer,
    began_at: Instant,
}

impl Drop for TimedWait<'_> {
    fn drop(&mut self) {
        let mut waits = self.timer.0.lock();
        waits.last = self.began_at.elapsed();
        if let Some(index) = waits.running_since.iter().position(|at| *at == self.began_at) {
            waits.running_since.swap_remove(index);
        }
    }
}
