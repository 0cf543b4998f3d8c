//! Rate limits for subscription requests and metrics pushes, with Apache Kafka's error codes.
//!
//! Some codes make a client stop pushing until it restarts, while others make it retry or wait. The
//! exact code and the order of the checks therefore matter.

use std::time::Duration;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::record::compression::Compression;

use crate::time::MonotonicTime;

/// A metrics push whose payload has not been decoded yet.
#[derive(Clone, Copy, Debug)]
pub struct AnnouncedPush {
    /// The subscription id that the client last received.
    pub subscription_id: i32,
    /// Whether the client is terminating.
    pub is_last: bool,
    /// The compression codec id.
    pub compression: i8,
    /// The compressed size.
    pub size_bytes: usize,
}

#[derive(Clone, Debug, Default)]
pub struct ClientPace {
    subscription_id: i32,
    interval: Duration,
    requested_at: Option<MonotonicTime>,
    pushed_at: Option<MonotonicTime>,
    /// Whether the client has fetched its subscription since the last push, which exempts the next
    /// push from throttling.
    may_push: bool,
    has_ended: bool,
    last_error: ErrorCode,
}

impl ClientPace {
    /// Applies the current subscription, resetting the client's state if it has changed.
    pub fn follow(&mut self, subscription_id: i32, interval: Duration) {
        if (self.subscription_id, self.interval) != (subscription_id, interval) {
            *self = Self { subscription_id, interval, ..Self::default() };
        }
    }

    pub fn interval(&self) -> Duration {
        self.interval
    }

    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Admits a subscription request.
    ///
    /// # Errors
    /// THROTTLING_QUOTA_EXCEEDED within the interval after the last request, unless the last error
    /// required the client to fetch its subscription again.
    pub fn subscribe(&mut self, now: MonotonicTime) -> Result<(), ErrorCode> {
        let told_to_ask =
            [ErrorCode::UNKNOWN_SUBSCRIPTION_ID, ErrorCode::UNSUPPORTED_COMPRESSION_TYPE];
        if !self.is_due(now) && !told_to_ask.contains(&self.last_error) {
            return Err(ErrorCode::THROTTLING_QUOTA_EXCEEDED);
        }
        self.requested_at = Some(now);
        self.may_push = true;
        self.last_error = ErrorCode::NONE;
        Ok(())
    }

    /// Admits a metrics push.
    ///
    /// # Errors
    /// In this order: INVALID_REQUEST after a terminating push; THROTTLING_QUOTA_EXCEEDED within
    /// the interval, except for the first push after a subscription request and for a terminating
    /// push; UNKNOWN_SUBSCRIPTION_ID; UNSUPPORTED_COMPRESSION_TYPE; TELEMETRY_TOO_LARGE.
    pub fn push(
        &mut self,
        now: MonotonicTime,
        push: &AnnouncedPush,
        limit_bytes: usize,
    ) -> Result<(), ErrorCode> {
        let checked = self.check(now, push, limit_bytes);
        self.has_ended |= push.is_last;
        self.last_error = checked.err().unwrap_or_default();
        checked
    }

    pub fn fail(&mut self, error: ErrorCode) {
        self.last_error = error;
    }

    fn check(
        &mut self,
        now: MonotonicTime,
        push: &AnnouncedPush,
        limit_bytes: usize,
    ) -> Result<(), ErrorCode> {
        if self.has_ended {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        if self.may_push || self.is_due(now) {
            self.pushed_at = Some(now);
            self.may_push = false;
        } else if !push.is_last {
            return Err(ErrorCode::THROTTLING_QUOTA_EXCEEDED);
        }
        if push.subscription_id != self.subscription_id {
            return Err(ErrorCode::UNKNOWN_SUBSCRIPTION_ID);
        }
        if Compression::from_id(push.compression).is_none() {
            return Err(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE);
        }
        if push.size_bytes > limit_bytes {
            return Err(ErrorCode::TELEMETRY_TOO_LARGE);
        }
        Ok(())
    }

    /// Returns whether the interval has elapsed since the last request.
    fn is_due(&self, now: MonotonicTime) -> bool {
        self.requested_at.max(self.pushed_at).is_none_or(|last| now.since(last) >= self.interval)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(10);
    const PUSH: AnnouncedPush =
        AnnouncedPush { subscription_id: 7, is_last: false, compression: 4, size_bytes: 100 };

    fn client() -> ClientPace {
        let mut client = ClientPace::default();
        client.follow(7, INTERVAL);
        client
    }

    fn at(seconds: u64) -> MonotonicTime {
        MonotonicTime(seconds * 1000)
    }

    /// Clients that respect the interval must not be throttled or get a fatal error code.
    #[test]
    fn the_interval_is_kept() {
        let mut client = client();
        let too_soon = Err(ErrorCode::THROTTLING_QUOTA_EXCEEDED);
        assert_eq!(client.subscribe(at(100)), Ok(()));
        assert_eq!(client.subscribe(at(101)), too_soon);
        assert_eq!(client.push(at(105), &PUSH, 100), Ok(()), "the first one is free");
        assert_eq!(client.push(at(114), &PUSH, 100), too_soon);
        assert_eq!(client.push(at(115), &PUSH, 100), Ok(()));
        assert_eq!(client.subscribe(at(116)), too_soon);
        let last = AnnouncedPush { is_last: true, ..PUSH };
        assert_eq!(client.push(at(117), &last, 100), Ok(()), "the last one is free");
        assert_eq!(client.push(at(200), &PUSH, 100), Err(ErrorCode::INVALID_REQUEST));
        client.follow(8, INTERVAL);
        assert_eq!(client.subscribe(at(201)), Ok(()), "another subscription begins anew");
    }

    /// The wrong code makes a client stop permanently instead of retrying.
    #[test]
    fn errors_come_in_kafkas_order() {
        let mut push =
            AnnouncedPush { subscription_id: 8, is_last: false, compression: 9, size_bytes: 101 };
        let mut client = client();
        let mut now = 100;
        let mut rejected = |push: &AnnouncedPush| {
            assert_eq!(client.subscribe(at(now)), Ok(()), "an error that tells to ask allows it");
            let rejected = client.push(at(now), push, 100).unwrap_err();
            now += u64::from(rejected == ErrorCode::TELEMETRY_TOO_LARGE) * 10;
            rejected
        };
        assert_eq!(rejected(&push), ErrorCode::UNKNOWN_SUBSCRIPTION_ID);
        push.subscription_id = 7;
        assert_eq!(rejected(&push), ErrorCode::UNSUPPORTED_COMPRESSION_TYPE);
        push.compression = 1;
        assert_eq!(rejected(&push), ErrorCode::TELEMETRY_TOO_LARGE);
        push.size_bytes = 100;
        assert_eq!(client.subscribe(at(now)), Ok(()));
        assert_eq!(client.push(at(now), &push, 100), Ok(()));
    }
}
