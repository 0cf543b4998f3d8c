//! When something was last used, for a user that must not read the clock.

use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

const UNSTAMPED: u32 = u32::MAX;

/// A second of the directory's clock. A use gets the time of the first query after it.
#[derive(Debug)]
pub(crate) struct UseTime(AtomicU32);

impl UseTime {
    pub(crate) fn new(now: u32) -> Self {
        Self(AtomicU32::new(now))
    }

    pub(crate) fn note_use(&self) {
        // So that readers can share the cache line.
        if self.0.load(Relaxed) != UNSTAMPED {
            self.0.store(UNSTAMPED, Relaxed);
        }
    }

    pub(crate) fn note_use_at(&self, now: u32) {
        self.0.store(now, Relaxed);
    }

    /// Returns the time of the last use.
    pub(crate) fn last(&self, now: impl FnOnce() -> u32) -> u32 {
        let mut used_at = self.0.load(Relaxed);
        if used_at == UNSTAMPED {
            used_at = now();
            self.note_use_at(used_at);
        }
        used_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_use_keeps_the_time_of_the_first_query_after_it() {
        let time = UseTime::new(1);
        assert_eq!(time.last(|| 2), 1);
        time.note_use();
        assert_eq!([time.last(|| 3), time.last(|| 4)], [3, 3]);
    }
}
