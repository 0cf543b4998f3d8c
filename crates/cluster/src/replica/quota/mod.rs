//! The bandwidth quota for replicas that are being reassigned (KIP-73).
//!
//! The rate is computed as in Kafka's `SimpleRate`. Bytes are counted in samples of one window
//! each; the rate is the sum of the kept samples divided by the time since the oldest began, at
//! least one window. A sample ends with the first bytes that arrive a window after it began, and is
//! dropped when nothing was added to it for the length of all windows together. So the rate
//! decreases while no bytes arrive, and the time until it allows more is known to the millisecond.

use std::collections::VecDeque;
use std::time::Duration;

use crate::time::MonotonicTime;

/// The smallest allowance, as a fraction of the limit for one window, so that a waiting fetch is
/// not resumed for every byte.
const PORTIONS_PER_WINDOW: u128 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaWindows {
    /// The number of samples kept (`replication.quota.window.num`).
    pub count: u32,
    /// The length of a window (`replication.quota.window.size.seconds`).
    pub size: Duration,
}

impl Default for QuotaWindows {
    fn default() -> Self {
        Self { count: 11, size: Duration::from_secs(1) }
    }
}

impl QuotaWindows {
    fn size_ms(self) -> u64 {
        u64::try_from(self.size.as_millis()).unwrap_or(u64::MAX).max(1)
    }

    /// Returns how long recorded bytes count towards the rate.
    fn memory(self) -> Duration {
        self.size.max(Duration::from_millis(1)).saturating_mul(self.count.max(1))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuotaAllowance {
    Unlimited,
    /// This many bytes, or one batch that is larger.
    Bytes(u64),
    /// Nothing before this instant.
    NothingUntil(MonotonicTime),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct QuotaSample {
    began_at: MonotonicTime,
    last_at: MonotonicTime,
    bytes: u64,
}

#[derive(Clone, Debug, Default)]
pub struct ReplicaQuota {
    windows: QuotaWindows,
    /// Bytes per second; none if unlimited.
    limit: Option<u64>,
    /// Oldest first; each began at least one window after the previous one.
    samples: VecDeque<QuotaSample>,
    /// The latest instant seen, so that time never goes back.
    latest: MonotonicTime,
}

impl ReplicaQuota {
    pub fn new(windows: QuotaWindows) -> Self {
        Self { windows, ..Self::default() }
    }

    /// Sets the limit in bytes per second and returns whether it changed. `i64::MAX`, the default,
    /// means unlimited.
    pub fn set_limit(&mut self, bytes_per_second: i64) -> bool {
        let limit = u64::try_from(bytes_per_second).unwrap_or(0);
        let limit = (bytes_per_second != i64::MAX).then_some(limit);
        std::mem::replace(&mut self.limit, limit) != limit
    }

    pub fn is_limited(&self) -> bool {
        self.limit.is_some()
    }

    pub fn record(&mut self, now: MonotonicTime, bytes: u64) {
        let now = self.forget(now);
        match self.samples.back_mut() {
            Some(sample) if now.since(sample.began_at) < self.windows.size => {
                sample.bytes = sample.bytes.saturating_add(bytes);
                sample.last_at = now;
            }
            _ => self.samples.push_back(QuotaSample { began_at: now, last_at: now, bytes }),
        }
    }

    /// What may be transferred now. [`QuotaAllowance::NothingUntil`] always names a later instant,
    /// when more is allowed unless other replicas used it first.
    #[must_use]
    pub fn allowance(&mut self, now: MonotonicTime) -> QuotaAllowance {
        let now = self.forget(now);
        let Some(limit) = self.limit else { return QuotaAllowance::Unlimited };
        let Some(oldest) = self.samples.front() else {
            return QuotaAllowance::Bytes(
                portion(limit, self.windows).max(self.budget(limit, now, now)),
            );
        };
        let (allowed, taken) = (self.budget(limit, now, oldest.began_at), self.total());
        if taken > allowed {
            return QuotaAllowance::NothingUntil(self.allowed_at(limit, now));
        }
        QuotaAllowance::Bytes(portion(limit, self.windows).max(allowed - taken))
    }

    /// The measured rate in bytes per second.
    #[must_use]
    pub fn rate(&mut self, now: MonotonicTime) -> f64 {
        let now = self.forget(now);
        let Some(oldest) = self.samples.front() else { return 0.0 };
        let elapsed_ms = self.elapsed_ms(now, oldest.began_at);
        self.total() as f64 * 1_000.0 / elapsed_ms as f64
    }

    /// Drops old samples and returns the current time.
    fn forget(&mut self, now: MonotonicTime) -> MonotonicTime {
        self.latest = self.latest.max(now);
        let (now, memory) = (self.latest, self.windows.memory());
        while self.samples.front().is_some_and(|sample| now.since(sample.last_at) >= memory) {
            self.samples.pop_front();
        }
        self.check_invariants();
        now
    }

    fn total(&self) -> u64 {
        self.samples.iter().fold(0, |total, sample| total.saturating_add(sample.bytes))
    }

    fn elapsed_ms(&self, now: MonotonicTime, began_at: MonotonicTime) -> u64 {
        let elapsed = u64::try_from(now.since(began_at).as_millis()).unwrap_or(u64::MAX);
        elapsed.max(self.windows.size_ms())
    }

    /// The bytes allowed between two instants, at least those of one window.
    fn budget(&self, limit: u64, now: MonotonicTime, began_at: MonotonicTime) -> u64 {
        let elapsed_ms = u128::from(self.elapsed_ms(now, began_at));
        u64::try_from(u128::from(limit) * elapsed_ms / 1_000).unwrap_or(u64::MAX)
    }

    /// When the rate falls to the limit if nothing else is transferred: it falls with time, and
    /// whenever the oldest sample is dropped.
    fn allowed_at(&self, limit: u64, now: MonotonicTime) -> MonotonicTime {
        let mut from = now;
        let mut taken = self.total();
        for sample in &self.samples {
            let forgotten_at = sample.last_at.plus(self.windows.memory());
            let falls_at = time_for(taken, limit).map(|span| sample.began_at.plus(span).max(from));
            match falls_at {
                Some(at) if at < forgotten_at => {
                    return at.max(MonotonicTime(now.0.saturating_add(1)));
                }
                _ => from = forgotten_at,
            }
            taken = taken.saturating_sub(sample.bytes);
            if taken <= self.window_budget(limit) {
                break;
            }
        }
        from.max(MonotonicTime(now.0.saturating_add(1)))
    }

    /// The bytes allowed in one window.
    fn window_budget(&self, limit: u64) -> u64 {
        self.budget(limit, MonotonicTime::default(), MonotonicTime::default())
    }

    /// Checks that samples begin at least one window apart and that none is outdated.
    pub fn check_invariants(&self) {
        let size = self.windows.size;
        let apart =
            |(one, next): (&QuotaSample, &QuotaSample)| next.began_at.since(one.began_at) >= size;
        assert!(self.samples.iter().zip(self.samples.iter().skip(1)).all(apart));
        assert!(
            self.samples.iter().all(|it| it.began_at <= it.last_at && it.last_at <= self.latest)
        );
    }
}

/// The time that a limit needs for this many bytes; none if the limit is 0.
fn time_for(bytes: u64, limit: u64) -> Option<Duration> {
    let millis = (u128::from(bytes) * 1_000).div_ceil(u128::from(limit.max(1)));
    (limit > 0).then(|| Duration::from_millis(u64::try_from(millis).unwrap_or(u64::MAX)))
}

fn portion(limit: u64, windows: QuotaWindows) -> u64 {
    let of_a_window = u128::from(limit) * u128::from(windows.size_ms()) / 1_000;
    u64::try_from(of_a_window / PORTIONS_PER_WINDOW).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
