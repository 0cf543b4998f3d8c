//! The controller mutation quota (KIP-599), which limits partition creation and deletion, applied
//! to one request.

use std::time::Duration;

use milena_protocol::error_code::ErrorCode;

use super::machine::ControllerError;
use crate::quota::{QuotaMeter, QuotaRule};
use crate::time::MonotonicTime;

/// The mutation quota of one request. A change is accepted as long as the client is within its
/// quota, even if that change exceeds it; otherwise topics with many partitions could never be
/// created.
#[derive(Clone, Copy, Debug)]
pub struct MutationQuota {
    limited: Option<ClientMeter>,
    wait: Duration,
}

#[derive(Clone, Copy, Debug)]
struct ClientMeter {
    meter: QuotaMeter,
    rule: QuotaRule,
    now: MonotonicTime,
    is_strict: bool,
}

impl MutationQuota {
    pub fn unlimited() -> Self {
        Self { limited: None, wait: Duration::ZERO }
    }

    /// Creates a quota for a client whose usage so far is `meter`. A strict quota rejects changes
    /// once it is exceeded; a permissive one accepts them and throttles the client afterwards.
    pub fn new(meter: QuotaMeter, rule: QuotaRule, now: MonotonicTime, is_strict: bool) -> Self {
        let limited = Some(ClientMeter { meter, rule, now, is_strict });
        Self { limited, wait: Duration::ZERO }
    }

    /// Counts the partitions of a topic that is created, deleted or extended.
    ///
    /// # Errors
    /// `THROTTLING_QUOTA_EXCEEDED` if the client has exceeded a strict quota before.
    pub fn spend(&mut self, partitions: usize) -> Result<(), ControllerError> {
        let Some(client) = &mut self.limited else { return Ok(()) };
        if client.is_strict {
            self.wait = client.meter.wait(client.now, &client.rule);
            if !self.wait.is_zero() {
                let message = format!(
                    "The throttling quota has been exceeded. Try again in {} ms.",
                    self.wait.as_millis()
                );
                return Err(ControllerError::new(ErrorCode::THROTTLING_QUOTA_EXCEEDED, message));
            }
        }
        client.meter = client.meter.charge(client.now, partitions as f64, &client.rule);
        if !client.is_strict {
            self.wait = client.meter.wait(client.now, &client.rule);
        }
        Ok(())
    }

    /// How long the client has to wait before its next request.
    pub fn wait(&self) -> Duration {
        self.wait
    }

    /// Returns the client's updated usage, or `None` if there is no limit.
    pub fn meter(&self) -> Option<QuotaMeter> {
        self.limited.map(|client| client.meter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quota::QuotaKind;
    use crate::replica::quota::QuotaWindows;

    fn quota(meter: QuotaMeter, now_ms: u64, is_strict: bool) -> MutationQuota {
        let rule = QuotaKind::ControllerMutation.rule(2.0, QuotaWindows::default());
        MutationQuota::new(meter, rule, MonotonicTime(now_ms), is_strict)
    }

    /// A topic larger than the quota can be created, but further changes are then rejected.
    #[test]
    fn one_topic_may_exceed_a_strict_quota() {
        let mut first = quota(QuotaMeter::default(), 0, true);
        // 11 windows of 2 partitions are free.
        assert!(first.spend(30).is_ok());
        assert_eq!(first.wait(), Duration::ZERO);
        let error = first.spend(1).unwrap_err();
        assert_eq!(error.code, ErrorCode::THROTTLING_QUOTA_EXCEEDED);
        assert_eq!(first.wait(), Duration::from_secs(4));
        let mut later = quota(first.meter().unwrap(), 4_000, true);
        assert!(later.spend(1).is_ok());
    }

    /// Clients that do not know the error code must be throttled instead of failing.
    #[test]
    fn a_lenient_quota_is_exceeded_first_and_waited_for_later() {
        let mut quota = quota(QuotaMeter::default(), 0, false);
        assert!(quota.spend(30).is_ok() && quota.spend(2).is_ok());
        assert_eq!(quota.wait(), Duration::from_secs(5));
    }
}
