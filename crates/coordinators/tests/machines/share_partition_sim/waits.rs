//! When a record may be delivered at the earliest, and when it must be at the latest.

use std::time::Duration;

use milena_coordinators::share::backoff::RetryBackoff;
use milena_seeds::Rng;

/// How much rounding may add to a wait.
pub const ROUNDING_MS: u64 = 5;

/// The backoff of one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wait {
    pub failed_at: u64,
    /// The time from which the leader counts.
    pub counted_from: u64,
    /// Whether it was due under earlier settings.
    pub was_due: bool,
}

impl Wait {
    pub fn may_be_due(self, now: u64, backoff: RetryBackoff, failures: i16) -> bool {
        self.was_due || now >= self.failed_at + wait_ms(backoff, failures)
    }

    pub fn must_be_due(self, now: u64, backoff: RetryBackoff, failures: i16) -> bool {
        let wait = wait_ms(backoff, failures) * u64::from(1_000 + backoff.jitter_permille) / 1_000;
        now >= self.counted_from + wait + ROUNDING_MS
    }
}

fn wait_ms(backoff: RetryBackoff, failures: i16) -> u64 {
    let factor = (backoff.multiplier_permille / 1_000).pow(failures as u32 - 1);
    (backoff.initial * factor).min(backoff.max.max(backoff.initial)).as_millis() as u64
}

pub fn random_backoff(rng: &mut Rng) -> RetryBackoff {
    RetryBackoff {
        initial: random_wait(rng, 500),
        max: Duration::from_millis(rng.below(30_000)),
        multiplier_permille: rng.within(1, 3) as u32 * 1_000,
        jitter_permille: rng.below(2) as u32 * 300,
    }
}

/// Returns a wait with this chance, or else zero.
pub fn random_wait(rng: &mut Rng, per_mille: u64) -> Duration {
    Duration::from_millis(if rng.chance(per_mille) { rng.within(1, 5_000) } else { 0 })
}
