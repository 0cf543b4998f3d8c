//! How long connecting to another node may take, which grows with each failure (KIP-601).

use std::collections::HashMap;
use std::time::Duration;

use milena_cluster::configs::broker_keys;
use milena_runtime::config::Config;
use parking_lot::Mutex;

/// The timeouts of one dialer, by address.
#[derive(Debug)]
pub(super) struct ConnectTimeouts {
    /// `socket.connection.setup.timeout.ms`.
    first: Duration,
    /// `socket.connection.setup.timeout.max.ms`.
    longest: Duration,
    /// Failed attempts since the last successful one, by address.
    failures: Mutex<HashMap<String, u32>>,
}

impl ConnectTimeouts {
    pub(super) fn new(config: &Config) -> Self {
        Self::between(
            config.get(broker_keys::SOCKET_CONNECTION_SETUP_TIMEOUT_MS),
            config.get(broker_keys::SOCKET_CONNECTION_SETUP_TIMEOUT_MAX_MS),
        )
    }

    fn between(first: Duration, longest: Duration) -> Self {
        Self { first, longest, failures: Mutex::default() }
    }

    /// How long the next attempt may take: twice as long for each failure since the last success.
    pub(super) fn next(&self, address: &str) -> Duration {
        let failures = self.failures.lock().get(address).copied().unwrap_or_default();
        self.first.saturating_mul(2u32.saturating_pow(failures)).min(self.longest)
    }

    /// Records the result of an attempt.
    pub(super) fn record(&self, address: &str, is_connected: bool) {
        let mut failures = self.failures.lock();
        if is_connected {
            failures.remove(address);
        } else {
            let count = failures.entry(address.to_owned()).or_default();
            *count = count.saturating_add(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A slow node is reached eventually, while a dead one does not delay the first attempt for
    /// long.
    #[test]
    fn each_failure_gives_the_next_attempt_more_time() {
        let timeouts =
            ConnectTimeouts::between(Duration::from_millis(20), Duration::from_millis(50));
        for expected in [20, 40, 50, 50] {
            assert_eq!(timeouts.next("a:9092"), Duration::from_millis(expected));
            timeouts.record("a:9092", false);
        }
        assert_eq!(timeouts.next("b:9092"), Duration::from_millis(20));
        timeouts.record("a:9092", true);
        assert_eq!(timeouts.next("a:9092"), Duration::from_millis(20));
    }
}
