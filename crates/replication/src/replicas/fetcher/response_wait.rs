//! How long a lane has been without a response. The sampler notes the time, so that a fetch does
//! not have to read the clock.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use milena_cluster::time::MonotonicTime;

const IDLE: u64 = u64::MAX;
const UNSAMPLED: u64 = u64::MAX - 1;

/// [`IDLE`], [`UNSAMPLED`], or the time of the first sample of the current wait.
#[derive(Debug)]
pub(super) struct ResponseWait(AtomicU64);

impl ResponseWait {
    pub(super) fn idle() -> Self {
        Self(AtomicU64::new(IDLE))
    }

    /// Starts a wait, or continues that of a failed attempt. Only the lane's task may call it.
    #[inline]
    pub(super) fn begin(&self) {
        if self.0.load(Relaxed) == IDLE {
            self.0.store(UNSAMPLED, Relaxed);
        }
    }

    #[inline]
    pub(super) fn end(&self) {
        self.0.store(IDLE, Relaxed);
    }

    /// The time since the first sample of the current wait; zero if there is none.
    pub(super) fn sample(&self, now: MonotonicTime) -> Duration {
        match self.0.compare_exchange(UNSAMPLED, now.0, Relaxed, Relaxed) {
            Ok(_) | Err(IDLE) => Duration::ZERO,
            Err(since) => now.since(MonotonicTime(since)),
        }
    }
}
