//! The clock for everything that deletes or expires by wall time. [`ClockTrust`] has its rule.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Instant;

use milena_cluster::clock_trust::{ClockDoubt, ClockTrust, StoredTime, TrustedTime};
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_protocol::ids::Timestamp;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::clock::WallClock;

/// A node's wall clock, checked against its monotonic clock and against the other nodes. Nothing
/// expires before the first call of [`Self::compare`].
#[derive(Debug)]
pub struct TrustedClock {
    /// Not tokio's, whose paused time would look like a stalled wall clock.
    began: Instant,
    trust: Mutex<ClockTrust>,
    /// From the latest reading, so that requests need neither the lock nor a second clock.
    stamp_floor_ms: AtomicI64,
    jumped: Notify,
}

impl Default for TrustedClock {
    fn default() -> Self {
        let began = Instant::now();
        let trust = Mutex::new(ClockTrust::new(read_both(began)));
        Self { began, trust, stamp_floor_ms: AtomicI64::new(0), jumped: Notify::new() }
    }
}

impl TrustedClock {
    /// Returns the time against which to test an age or a deadline. It may be far in the past, so
    /// it must not be stored.
    pub fn expiry_time(&self) -> Timestamp {
        self.check().expiry
    }

    /// See [`ClockTrust::presumed_time`].
    pub fn presumed_time(&self) -> Timestamp {
        let (mut trust, now) = (self.trust.lock(), read_both(self.began));
        if trust.observe(now) {
            self.jumped.notify_one();
        }
        trust.presumed_time(now)
    }

    /// Returns the time unless it is in doubt, for work that both sets and tests deadlines.
    pub fn undoubted_time(&self) -> Option<Timestamp> {
        let time = self.check();
        time.doubt.is_none().then_some(time.expiry)
    }

    /// Returns the time without the error that the wall clock is known to have, for reports that
    /// must outlast a jump in either direction.
    pub fn corrected_time(&self) -> Timestamp {
        let time = self.check();
        if matches!(time.doubt, Some(ClockDoubt::Ahead(_))) { time.expiry } else { time.stamp }
    }

    /// Returns the time to record on something whose age counts from now. While the wall clock is
    /// behind, it advances only with each [`Self::check`]. Takes no lock.
    #[inline]
    pub fn stamp(&self) -> Timestamp {
        Timestamp(WallClock.now().0.max(self.stamp_floor_ms.load(Ordering::Relaxed)))
    }

    /// Reads the clocks, notes a jump, and returns the verdict.
    pub fn check(&self) -> TrustedTime {
        let mut trust = self.trust.lock();
        let now = read_both(self.began);
        if trust.observe(now) {
            self.jumped.notify_one();
        }
        let time = trust.judge(now);
        self.stamp_floor_ms.store(time.stamp_floor().0, Ordering::Relaxed);
        time
    }

    /// Returns the current instant, for the readings that [`Self::compare`] takes.
    pub fn instant(&self) -> MonotonicTime {
        read_both(self.began).instant
    }

    /// Takes the clocks of the other nodes, as [`ClockTrust::compare`] does.
    pub fn compare(&self, others: &[Option<ClockReading>]) {
        self.trust.lock().compare(read_both(self.began), others);
    }

    /// See [`ClockTrust::note_trusted_times`].
    pub fn note_trusted_times(&self, others: &[ClockReading]) {
        self.trust.lock().note_trusted_times(others);
    }

    /// Continues from the state of the previous process.
    pub fn resume(&self, stored: StoredTime) {
        self.trust.lock().resume(read_both(self.began), stored);
    }

    /// Returns the state for the next process; `None` if no time is known yet.
    pub fn stored(&self) -> Option<StoredTime> {
        self.trust.lock().stored(read_both(self.began))
    }

    /// See [`ClockTrust::confirm`].
    pub fn confirm(&self) {
        self.trust.lock().confirm(read_both(self.began));
    }

    /// Completes once a reading has shown a jump. Only one task may wait.
    pub async fn jumped(&self) {
        self.jumped.notified().await;
    }
}

fn read_both(began: Instant) -> ClockReading {
    let passed = milena_client::simulation::since_epoch().unwrap_or_else(|| began.elapsed());
    ClockReading { instant: MonotonicTime::default().plus(passed), wall: WallClock.now() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_is_behind_stamps_with_the_time_of_the_others() {
        let (clock, wall) = (TrustedClock::default(), Timestamp(WallClock.now().0 + 86_400_000));
        clock.compare(&[Some(ClockReading { instant: clock.instant(), wall }); 2]);
        assert_eq!(clock.undoubted_time(), None);
        assert!(clock.stamp() >= wall);
    }
}
