//! Exponential backoff between retries: doubled up to a limit, with jitter so that clients that
//! failed together do not retry together.

use std::time::Duration;

use crate::entropy::JitterSource;

/// A client's first delay.
const INITIAL_DELAY: Duration = Duration::from_millis(20);
/// A client's longest delay.
const MAX_DELAY: Duration = Duration::from_secs(1);

/// An error that is followed by a retry.
pub trait RetryCause {
    /// How many times shorter than usual the delay is; at least 1.
    fn speedup(&self) -> u32;
}

/// The delays between attempts of one operation.
#[derive(Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    failures: u32,
    entropy: JitterSource,
}

impl Default for Backoff {
    fn default() -> Self {
        Self::new(INITIAL_DELAY, MAX_DELAY)
    }
}

impl Backoff {
    /// Delays that double from `first` to `max`, each with a jitter of ±20 %.
    pub fn new(first: Duration, max: Duration) -> Self {
        Self { first, max, failures: 0, entropy: JitterSource::default() }
    }

    /// Returns the next delay.
    pub fn next_delay(&mut self) -> Duration {
        let wait = self.first.saturating_mul(1 << self.failures.min(20)).min(self.max);
        self.failures = self.failures.saturating_add(1);
        let jitter = (self.entropy.draw(self.failures.into()) % 400) as f64 / 1000.0;
        wait.mul_f64(0.8 + jitter)
    }

    /// Returns the next delay after an error.
    pub fn next_delay_after(&mut self, error: &impl RetryCause) -> Duration {
        self.next_delay() / error.speedup()
    }

    /// Returns to the initial delay, after a success.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_up_to_their_bound() {
        let mut backoff = Backoff::default();
        let waits: Vec<Duration> = (0..40).map(|_| backoff.next_delay()).collect();
        assert!(waits.iter().all(|wait| *wait >= INITIAL_DELAY.mul_f64(0.8)));
        assert!(waits.iter().all(|wait| *wait <= MAX_DELAY.mul_f64(1.2)));
        assert!(waits[4] > waits[0] * 4 && waits[39] >= MAX_DELAY.mul_f64(0.8));
        backoff.reset();
        assert!(backoff.next_delay() <= INITIAL_DELAY.mul_f64(1.2));
    }
}
