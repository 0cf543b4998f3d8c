//! The two clocks of a node: the wall clock, and a monotonic one.

use std::time::{SystemTime, UNIX_EPOCH};

use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::Timestamp;

/// The wall clock, for timestamps of records and for retention. Timeouts use `SteadyClock`.
#[derive(Clone, Copy, Debug, Default)]
pub struct WallClock;

impl WallClock {
    /// Returns the milliseconds since the Unix epoch.
    pub fn now(self) -> Timestamp {
        if let Some(since) = milena_client::simulation::since_epoch() {
            return Timestamp(since.as_millis() as i64);
        }
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Timestamp(since.as_millis() as i64)
    }
}

/// A monotonic clock, for the timeouts of the state machines in `milena_cluster`.
#[derive(Clone, Copy, Debug)]
pub struct SteadyClock {
    began: tokio::time::Instant,
}

impl Default for SteadyClock {
    fn default() -> Self {
        Self { began: tokio::time::Instant::now() }
    }
}

impl SteadyClock {
    /// Returns the current time for the state machines.
    pub fn now(self) -> MonotonicTime {
        MonotonicTime::default().plus(self.began.elapsed())
    }

    /// Converts a state machine's time to an instant for a timer.
    pub fn at(self, instant: MonotonicTime) -> tokio::time::Instant {
        self.began + std::time::Duration::from_millis(instant.0)
    }
}
