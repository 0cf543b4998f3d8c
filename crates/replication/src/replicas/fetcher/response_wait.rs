//! How long a lane has been without a response or a part of one. The sampler notes the time, so
//! that a fetch does not have to read the clock.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use milena_client::arrivals::Arrivals;
use milena_cluster::time::MonotonicTime;
use parking_lot::Mutex;

const IDLE: u64 = u64::MAX;
const UNSAMPLED: u64 = u64::MAX - 1;

#[derive(Debug)]
pub(super) struct ResponseWait {
    /// [`IDLE`], [`UNSAMPLED`], or the time of the first sample of the current wait.
    since: AtomicU64,
    /// Those of the lane's latest connection.
    arrivals: Mutex<Option<Arrivals>>,
}

impl ResponseWait {
    pub(super) fn idle() -> Self {
        Self { since: AtomicU64::new(IDLE), arrivals: Mutex::default() }
    }

    pub(super) fn watch(&self, arrivals: Option<Arrivals>) {
        *self.arrivals.lock() = arrivals;
    }

    /// The time since a part of a large response last arrived on the connection.
    pub(super) fn silence(&self) -> Duration {
        self.arrivals.lock().as_ref().and_then(Arrivals::silence).unwrap_or(Duration::MAX)
    }

    /// Starts a wait, or continues that of a failed attempt. Only the lane's task may call it.
    #[inline]
    pub(super) fn begin(&self) {
        if self.since.load(Relaxed) == IDLE {
            self.since.store(UNSAMPLED, Relaxed);
        }
    }

    #[inline]
    pub(super) fn end(&self) {
        self.since.store(IDLE, Relaxed);
    }

    /// The time since the first sample of the current wait, or since its last progress; zero if
    /// there is no wait.
    pub(super) fn sample(&self, now: MonotonicTime) -> Duration {
        match self.since.compare_exchange(UNSAMPLED, now.0, Relaxed, Relaxed) {
            Ok(_) | Err(IDLE) => Duration::ZERO,
            Err(since) => now.since(MonotonicTime(since)).min(self.silence()),
        }
    }
}
