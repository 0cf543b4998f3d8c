//! How much of its quota a client has used.
//!
//! Each use costs time: its amount divided by the quota. A meter is the instant at which all usage
//! so far is paid off. It may run ahead of the clock by the rule's burst, ten seconds by default;
//! any excess is the client's throttle time.
//!
//! An idle client gets the same burst and throttle time as in Apache Kafka. After that, Kafka,
//! which sums samples, lets a busy client send for ten seconds and then blocks it for ten; here it
//! continues evenly at the rate of the quota.

use std::time::Duration;

use crate::replica::quota::QuotaWindows;
use crate::time::MonotonicTime;

const NANOS_PER_MS: u64 = 1_000_000;
/// The maximum throttle time. Responses carry it in milliseconds, as an `i32`.
const LONGEST_WAIT: Duration = Duration::from_millis(i32::MAX as u64);

/// The shortest time for which a client may use its quota in advance.
const PORTION: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct QuotaRule {
    /// The amount that is allowed per second.
    pub per_second: f64,
    /// An idle client may use this much time's worth of its quota at once.
    pub burst: Duration,
    /// The maximum throttle time. Any excess is forgiven.
    pub longest_wait: Duration,
}

impl QuotaRule {
    /// A rate that is averaged over all full windows.
    pub fn averaged(per_second: f64, windows: QuotaWindows) -> Self {
        let burst = windows.size.saturating_mul(windows.count.saturating_sub(1).max(1));
        Self { per_second, burst, longest_wait: LONGEST_WAIT }
    }

    /// A token bucket that refills over the total length of all windows.
    pub fn bucket(per_second: f64, windows: QuotaWindows) -> Self {
        let burst = windows.size.saturating_mul(windows.count.max(1));
        Self { per_second, burst, longest_wait: LONGEST_WAIT }
    }

    /// Caps the throttle time at one window.
    #[must_use]
    pub fn with_short_waits(self, windows: QuotaWindows) -> Self {
        Self { longest_wait: windows.size.min(LONGEST_WAIT), ..self }
    }

    /// The time that an amount costs, in nanoseconds.
    fn cost(&self, amount: f64) -> u64 {
        // The cast saturates. A limit of 0 cannot be set; it would cost the longest wait.
        (amount / self.per_second * 1e9) as u64
    }
}

/// The instant at which all of a client's usage is paid off, in nanoseconds on the clock of
/// [`MonotonicTime`]. The default represents a client that has always been idle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuotaMeter(pub u64);

impl QuotaMeter {
    /// The meter after the client has used this amount.
    #[must_use]
    pub fn charge(self, now: MonotonicTime, amount: f64, rule: &QuotaRule) -> Self {
        let now = nanos(now);
        let longest = rule.burst.saturating_add(rule.longest_wait);
        let paid_at = self.0.max(now).saturating_add(rule.cost(amount));
        Self(paid_at.min(now.saturating_add(whole_nanos(longest))))
    }

    /// How long the client has to wait until it is within the quota, in whole milliseconds.
    pub fn wait(self, now: MonotonicTime, rule: &QuotaRule) -> Duration {
        let allowed = nanos(now).saturating_add(whole_nanos(rule.burst));
        let excess = self.0.saturating_sub(allowed).saturating_add(NANOS_PER_MS / 2);
        Duration::from_millis(excess / NANOS_PER_MS)
    }

    /// Returns the amount that the client may use at once: the remaining burst, but at least
    /// `PORTION`'s worth, to avoid tiny responses.
    pub fn allowance(self, now: MonotonicTime, rule: &QuotaRule) -> f64 {
        let allowed = nanos(now).saturating_add(whole_nanos(rule.burst));
        let left = Duration::from_nanos(allowed.saturating_sub(self.0.max(nanos(now))));
        rule.per_second * left.max(PORTION).as_secs_f64()
    }

    /// Returns whether the client has its full burst available.
    pub fn is_idle(self, now: MonotonicTime) -> bool {
        self.0 <= nanos(now)
    }
}

fn nanos(instant: MonotonicTime) -> u64 {
    instant.0.saturating_mul(NANOS_PER_MS)
}

fn whole_nanos(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}
