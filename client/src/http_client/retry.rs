//! When a request is repeated.

use std::time::{Duration, SystemTime};

use milena_base::entropy::JitterSource;

use super::error::RequestError;
use super::message::HttpResponse;

/// Bounded retries after a connection failure, a timeout, or status 429, 502, 503 or 504.
#[derive(Clone, Copy, Debug)]
pub struct RetryPolicy {
    /// The most attempts, including the first.
    pub max_attempts: u32,
    /// The delay before the second attempt. It doubles with each attempt, and has jitter.
    pub first_delay: Duration,
    /// The longest delay. If `Retry-After` asks for more, the request is not repeated.
    pub max_delay: Duration,
}

impl RetryPolicy {
    /// The delay after attempt number `attempt`, counted from 1; `None` if its outcome is final.
    pub(super) fn delay(
        &self,
        attempt: u32,
        outcome: &Result<HttpResponse, RequestError>,
    ) -> Option<Duration> {
        let requested = match outcome {
            Ok(response) if response.is_retriable() => response.retry_after.unwrap_or_default(),
            Err(RequestError::Transport(_) | RequestError::TimedOut(_)) => Duration::ZERO,
            _ => return None,
        };
        if attempt >= self.max_attempts || requested > self.max_delay {
            return None;
        }
        let backoff = self.first_delay.saturating_mul(1 << attempt.saturating_sub(1).min(16));
        let jitter = (JitterSource::default().draw(attempt.into()) % 250) as f64 / 1000.0;
        Some(backoff.min(self.max_delay).mul_f64(1.0 - jitter).max(requested))
    }
}

/// Parses `Retry-After`, which is a number of seconds or a date (RFC 9110, section 10.2.3).
pub(super) fn parse_retry_after(value: &str, now: SystemTime) -> Option<Duration> {
    let value = value.trim();
    match value.parse() {
        Ok(seconds) => Some(Duration::from_secs(seconds)),
        Err(_) => {
            Some(httpdate::parse_http_date(value).ok()?.duration_since(now).unwrap_or_default())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const POLICY: RetryPolicy =
        RetryPolicy { max_attempts: 4, first_delay: SECOND, max_delay: Duration::from_secs(60) };

    fn delay(attempt: u32, status: u16, retry_after: Option<Duration>) -> Option<Duration> {
        POLICY.delay(attempt, &Ok(HttpResponse { status, retry_after, body: Vec::new() }))
    }

    #[test]
    fn only_transient_failures_are_retried() {
        let retried: Vec<u16> = (100..600).filter(|code| delay(1, *code, None).is_some()).collect();
        assert_eq!(retried, [429, 502, 503, 504]);
        assert!(POLICY.delay(1, &Err(RequestError::TimedOut(SECOND))).is_some());
        assert!(POLICY.delay(1, &Err(RequestError::TooLarge(1))).is_none());
    }

    #[test]
    fn delays_double_until_the_last_attempt() {
        for (attempt, full) in [(1, SECOND), (2, SECOND * 2), (3, SECOND * 4)] {
            assert!((full * 3 / 4..=full).contains(&delay(attempt, 503, None).unwrap()));
        }
        assert_eq!(delay(4, 503, None), None);
    }

    #[test]
    fn no_retry_comes_before_retry_after() {
        assert_eq!(delay(1, 429, Some(SECOND * 30)), Some(SECOND * 30));
        assert_eq!(delay(1, 429, Some(Duration::MAX)), None);
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let parse = |value| parse_retry_after(value, SystemTime::UNIX_EPOCH + SECOND * 60);
        assert_eq!(parse(" 120"), Some(SECOND * 120));
        assert_eq!(parse("Thu, 01 Jan 1970 00:01:30 GMT"), Some(SECOND * 30));
        assert_eq!(parse("Thu, 01 Jan 1970 00:00:30 GMT"), Some(Duration::ZERO));
        assert_eq!(parse("-1"), None);
    }
}
