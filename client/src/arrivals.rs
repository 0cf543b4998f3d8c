//! When a large response last made progress, so that a slow link is not taken for a silent one.
//! This is for nodes, and not a stable API.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::Instant;

/// Only this many bytes are progress. A trickle thus times out, and a small response reads no
/// clock.
const STEP_BYTES: usize = 16 << 10;
const NEVER: u64 = u64::MAX;

/// The progress of the responses on one connection. Clones share it.
#[derive(Clone, Debug)]
pub struct Arrivals(Arc<LastArrival>);

#[derive(Debug)]
struct LastArrival {
    origin: Instant,
    /// [`NEVER`], or the microseconds from `origin` to the last progress.
    micros: AtomicU64,
}

impl Arrivals {
    pub(crate) fn new() -> Self {
        Self(Arc::new(LastArrival { origin: Instant::now(), micros: AtomicU64::new(NEVER) }))
    }

    /// Notes that a read has brought these positions of a frame with `frame_bytes`.
    #[inline]
    pub(crate) fn note(&self, read: Range<usize>, frame_bytes: usize) {
        if read.end < frame_bytes && read.start / STEP_BYTES < read.end / STEP_BYTES {
            self.0.micros.store(self.0.origin.elapsed().as_micros() as u64, Relaxed);
        }
    }

    /// The time since an incomplete response last made progress; `None` if none ever has.
    pub fn silence(&self) -> Option<Duration> {
        let micros = Some(self.0.micros.load(Relaxed)).filter(|micros| *micros != NEVER)?;
        Some(self.0.origin.elapsed().saturating_sub(Duration::from_micros(micros)))
    }

    /// What is left of a timeout that starts again with each progress; `None` if nothing is.
    pub fn time_left(&self, timeout: Duration) -> Option<Duration> {
        timeout.checked_sub(self.silence()?).filter(|left| !left.is_zero())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_whole_steps_of_an_incomplete_response_restart_a_timeout() {
        let (arrivals, second) = (Arrivals::new(), Duration::from_secs(1));
        arrivals.note(0..STEP_BYTES - 1, 1 << 20);
        arrivals.note(0..1 << 20, 1 << 20);
        assert_eq!(arrivals.silence(), None);
        arrivals.note(STEP_BYTES - 1..STEP_BYTES, 1 << 20);
        tokio::time::advance(second).await;
        arrivals.note(STEP_BYTES..STEP_BYTES + 1, 1 << 20);
        assert_eq!(arrivals.time_left(3 * second), Some(2 * second));
        assert_eq!(arrivals.time_left(second), None);
    }
}
