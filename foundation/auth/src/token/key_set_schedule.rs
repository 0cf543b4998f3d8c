//! Schedules a server's fetches of its identity provider's key set.

use std::time::Duration;

/// The shortest pause between two fetches, whatever the settings say.
const MIN_PAUSE_MS: i64 = 100;
/// The pause before a fetch that an unknown key causes. It doubles with each such fetch, because
/// clients can make up key ids and must not keep the identity provider busy.
const FIRST_ON_DEMAND_PAUSE_MS: i64 = 500;
/// The longest such pause. An authentication waits this long, so it is far below client timeouts.
const MAX_ON_DEMAND_PAUSE_MS: i64 = 5_000;
/// After this long without an unknown key, the pause is short again.
const QUIET_MS: i64 = 60_000;

/// The schedule of fetches. The first one is due at once. After that the key set is fetched at a
/// regular interval, sooner after a failure, and on demand when a token has an unknown key.
///
/// Times are milliseconds on a monotonic clock. Fetches run one at a time, numbered from 1.
#[derive(Clone, Debug)]
pub struct KeySetSchedule {
    interval_ms: i64,
    min_backoff_ms: i64,
    max_backoff_ms: i64,
    regular_due_at_ms: i64,
    started_count: u64,
    finished_at_ms: i64,
    failures: u32,
    /// Whether a token has had an unknown key since the last fetch started.
    is_demanded: bool,
    demanded_at_ms: i64,
    on_demand_pause_ms: i64,
}

fn pause_ms(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX).max(MIN_PAUSE_MS)
}

impl KeySetSchedule {
    /// Creates a schedule from `sasl.oauthbearer.jwks.endpoint.refresh.ms`, `…retry.backoff.ms` and
    /// `…retry.backoff.max.ms`.
    pub fn new(interval: Duration, min_backoff: Duration, max_backoff: Duration) -> Self {
        Self {
            interval_ms: pause_ms(interval),
            min_backoff_ms: pause_ms(min_backoff),
            max_backoff_ms: pause_ms(max_backoff),
            regular_due_at_ms: i64::MIN,
            started_count: 0,
            finished_at_ms: i64::MIN,
            failures: 0,
            is_demanded: false,
            demanded_at_ms: i64::MIN,
            on_demand_pause_ms: FIRST_ON_DEMAND_PAUSE_MS,
        }
    }

    /// The same schedule with a regular interval of at most `limit`.
    #[must_use]
    pub fn with_max_interval(self, limit: Duration) -> Self {
        Self { interval_ms: self.interval_ms.min(pause_ms(limit)), ..self }
    }

    /// Returns when the next fetch is due.
    pub fn due_at_ms(&self) -> i64 {
        if !self.is_demanded {
            return self.regular_due_at_ms;
        }
        self.regular_due_at_ms.min(self.finished_at_ms.saturating_add(self.on_demand_pause_ms))
    }

    /// Records the start of a fetch, and returns its number.
    pub fn start_fetch(&mut self) -> u64 {
        if std::mem::take(&mut self.is_demanded) {
            self.on_demand_pause_ms = (self.on_demand_pause_ms * 2).min(MAX_ON_DEMAND_PAUSE_MS);
        }
        self.started_count += 1;
        self.started_count
    }

    /// Records the end of a fetch.
    pub fn finish_fetch(&mut self, is_successful: bool, now_ms: i64) {
        self.finished_at_ms = now_ms;
        let pause_ms = if is_successful {
            self.failures = 0;
            self.interval_ms
        } else {
            let factor = 1i64 << self.failures.min(30);
            self.failures = self.failures.saturating_add(1);
            self.min_backoff_ms.saturating_mul(factor).min(self.max_backoff_ms)
        };
        self.regular_due_at_ms = now_ms.saturating_add(pause_ms.min(self.interval_ms));
    }

    /// Records that a token has an unknown key. Returns the number of the first fetch that can
    /// prove that the provider lacks the key: a running fetch may be older than the key.
    pub fn demand_fetch(&mut self, now_ms: i64) -> u64 {
        if now_ms.saturating_sub(self.demanded_at_ms) >= QUIET_MS {
            self.on_demand_pause_ms = FIRST_ON_DEMAND_PAUSE_MS;
        }
        self.is_demanded = true;
        self.demanded_at_ms = now_ms;
        self.started_count + 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fetch(schedule: &mut KeySetSchedule, is_successful: bool, now_ms: i64) {
        schedule.start_fetch();
        schedule.finish_fetch(is_successful, now_ms);
    }

    /// An hourly schedule after its first fetch, at time 0.
    fn schedule() -> KeySetSchedule {
        let seconds = Duration::from_secs;
        let mut schedule = KeySetSchedule::new(seconds(3600), seconds(1), seconds(10));
        assert!(schedule.due_at_ms() <= 0);
        fetch(&mut schedule, true, 0);
        schedule
    }

    #[test]
    fn failed_fetches_are_retried_with_backoff() {
        let mut schedule = schedule();
        assert_eq!(schedule.due_at_ms(), 3_600_000);
        for pause_ms in [1000, 2000, 4000, 8000, 10_000, 10_000] {
            let now_ms = schedule.due_at_ms();
            fetch(&mut schedule, false, now_ms);
            assert_eq!(schedule.due_at_ms() - now_ms, pause_ms);
        }
        fetch(&mut schedule, true, 0);
        assert_eq!(schedule.due_at_ms(), 3_600_000);
    }

    #[test]
    fn intervals_of_zero_do_not_flood_the_provider() {
        let mut schedule = KeySetSchedule::new(Duration::ZERO, Duration::ZERO, Duration::ZERO);
        for is_successful in [true, false] {
            fetch(&mut schedule, is_successful, 0);
            assert_eq!(schedule.due_at_ms(), MIN_PAUSE_MS);
        }
    }

    #[test]
    fn a_key_that_is_unknown_during_a_fetch_causes_another_fetch() {
        let mut schedule = schedule();
        let running = schedule.start_fetch();
        assert_eq!(schedule.demand_fetch(10), running + 1);
        schedule.finish_fetch(true, 20);
        assert_eq!(schedule.due_at_ms(), 20 + FIRST_ON_DEMAND_PAUSE_MS);
    }

    #[test]
    fn unknown_keys_cause_one_fetch_in_five_seconds() {
        let mut schedule = schedule();
        let mut fetched_at_ms = Vec::new();
        for now_ms in 1..20_000 {
            schedule.demand_fetch(now_ms);
            if schedule.due_at_ms() <= now_ms {
                fetch(&mut schedule, true, now_ms);
                fetched_at_ms.push(now_ms);
            }
        }
        assert_eq!(fetched_at_ms, [500, 1500, 3500, 7500, 12_500, 17_500]);
        fetch(&mut schedule, true, 100_000);
        schedule.demand_fetch(100_000);
        assert_eq!(schedule.due_at_ms(), 100_500, "the pause is short again after a quiet time");
    }
}
