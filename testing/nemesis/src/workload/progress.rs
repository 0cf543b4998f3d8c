//! The progress of several clients as one number, which stalls if any of them does.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

/// The successes of one client. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Counter(Arc<AtomicU64>);

impl Counter {
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    pub fn value(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

#[derive(Debug, Default)]
pub struct Progress {
    /// Each counter, with its value at the end of the last lap.
    counters: Mutex<Vec<(Counter, u64)>>,
    laps: Counter,
}

impl Progress {
    /// Adds a client.
    pub fn counter(&self) -> Counter {
        let counter = Counter::default();
        self.counters.lock().push((counter.clone(), 0));
        counter
    }

    /// Returns in how many calls every client had succeeded again.
    pub fn laps(&self) -> u64 {
        let mut counters = self.counters.lock();
        if counters.iter().all(|(counter, before)| counter.value() > *before) {
            counters.iter_mut().for_each(|(counter, before)| *before = counter.value());
            self.laps.add(1);
        }
        self.laps.value()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_client_does_not_hide_a_stalled_one() {
        let progress = Progress::default();
        let (busy, stalled) = (progress.counter(), progress.counter());
        stalled.add(100);
        for _ in 0..3 {
            busy.add(1);
            assert_eq!(progress.laps(), 1);
        }
    }
}
