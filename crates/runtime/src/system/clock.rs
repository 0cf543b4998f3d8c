//! The two clocks of a node: the wall clock, and a monotonic one.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::Timestamp;
use tokio::runtime::{Handle, Id};

use super::deferred_wakes;

/// The wall clock, unchecked. Whatever expires uses `TrustedClock`, and timeouts `SteadyClock`.
#[derive(Clone, Copy, Debug, Default)]
pub struct WallClock;

impl WallClock {
    /// Returns the milliseconds since the Unix epoch.
    #[inline]
    pub fn now(self) -> Timestamp {
        if let Some(since) = milena_client::simulation::since_epoch() {
            return Timestamp(millis(since) as i64 + simulated_offset());
        }
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Timestamp(millis(since) as i64)
    }
}

thread_local! {
    /// Each simulated process has its own runtime.
    static OFFSETS: RefCell<Vec<(Id, Rc<Cell<i64>>)>> = const { RefCell::new(Vec::new()) };
}

/// Sets how many milliseconds the wall clock of the calling simulated process is ahead. It has no
/// effect outside of a simulation.
pub fn simulate_offset(offset: Rc<Cell<i64>>) {
    OFFSETS.with_borrow_mut(|offsets| offsets.push((Handle::current().id(), offset)));
}

fn simulated_offset() -> i64 {
    let process = Handle::try_current().ok().map(|runtime| runtime.id());
    OFFSETS
        .with_borrow(|all| all.iter().rfind(|it| Some(it.0) == process).map_or(0, |it| it.1.get()))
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
    #[inline]
    pub fn now(self) -> MonotonicTime {
        MonotonicTime(millis(self.began.elapsed()))
    }

    /// As [`Self::now`], but on a connection's task it reads no clock, and returns the time at
    /// which the task was resumed: usually under a millisecond ago, unless a disk has stalled.
    #[inline]
    pub fn recent(self) -> MonotonicTime {
        let Some(at) = deferred_wakes::poll_began_at() else { return self.now() };
        MonotonicTime(millis(at.into_std().saturating_duration_since(self.began.into_std())))
    }

    /// Converts a state machine's time to an instant for a timer.
    pub fn at(self, instant: MonotonicTime) -> tokio::time::Instant {
        self.began + Duration::from_millis(instant.0)
    }
}

/// Converts to whole milliseconds without 128-bit arithmetic.
#[inline]
fn millis(span: Duration) -> u64 {
    span.as_secs() * 1_000 + u64::from(span.subsec_millis())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_recent_time_advances_with_each_wait() {
        let clock = SteadyClock::default();
        let wait = async || {
            tokio::time::advance(Duration::from_secs(2)).await;
            clock.recent()
        };
        assert_eq!(deferred_wakes::scope(Box::pin(wait())).await, MonotonicTime(2_000));
        assert_eq!(wait().await, MonotonicTime(4_000));
    }
}
