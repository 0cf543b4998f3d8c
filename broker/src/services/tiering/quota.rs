//! Limits the rate of a broker's uploads or remote reads (KIP-956).

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The longest wait before the quota is checked again, so that a raised limit applies soon.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// A leaky bucket. A transfer starts only when it is empty, and may be of any size.
#[derive(Debug, Default)]
pub(super) struct TransferQuota(Mutex<Option<(f64, Instant)>>);

impl TransferQuota {
    /// Returns how long to wait before checking again; zero if a transfer may start.
    pub(super) fn wait(&self, bytes_per_second: i64) -> Duration {
        let seconds = self.charge(0, bytes_per_second) / bytes_per_second as f64;
        // The timer cannot wait for less than a millisecond.
        match seconds < 0.001 {
            true => Duration::ZERO,
            false => Duration::from_secs_f64(seconds.min(MAX_WAIT.as_secs_f64())),
        }
    }

    /// Counts a transfer, and returns the bytes that the rate has not covered yet.
    pub(super) fn charge(&self, bytes: u64, bytes_per_second: i64) -> f64 {
        let (mut state, now) = (self.0.lock(), Instant::now());
        let (owed, at) = state.unwrap_or((0.0, now));
        let covered = (now - at).as_secs_f64() * bytes_per_second as f64;
        let owed = (owed - covered).max(0.0) + bytes as f64;
        *state = Some((owed, now));
        owed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_transfer_delays_the_next_until_the_rate_covers_it() {
        let quota = TransferQuota::default();
        assert_eq!(quota.wait(1000), Duration::ZERO);
        quota.charge(1500, 1000);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(quota.wait(1000), Duration::from_millis(500));
        assert_eq!(quota.wait(i64::MAX), Duration::ZERO, "a raised limit applies at once");
    }
}
