//! The clock readings that every step of a state machine gets as input.
//!
//! Timers use [`MonotonicTime`], which never goes back. Timestamps in the log and in responses use
//! the wall clock, which can.

use std::time::Duration;

use milena_protocol::ids::Timestamp;

/// Milliseconds since an arbitrary start, on a clock that never goes back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MonotonicTime(pub u64);

impl MonotonicTime {
    #[must_use]
    #[inline]
    pub fn plus(self, span: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(span.as_millis()).unwrap_or(u64::MAX)))
    }

    /// The duration since an earlier instant; zero if that is later.
    #[inline]
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }
}

/// The time of a step on both clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockReading {
    /// For timers.
    pub instant: MonotonicTime,
    pub wall: Timestamp,
}

impl ClockReading {
    /// Returns the wall time at a later instant, unless the wall clock is set before then.
    pub fn wall_at(self, instant: MonotonicTime) -> Timestamp {
        Timestamp(self.wall.0.saturating_add_unsigned(instant.0.saturating_sub(self.instant.0)))
    }

    /// The inverse of [`Self::wall_at`]. An earlier wall time gives the instant of this reading.
    pub fn instant_at(self, wall: Timestamp) -> MonotonicTime {
        let wait = u64::try_from(wall.0.saturating_sub(self.wall.0)).unwrap_or(0);
        MonotonicTime(self.instant.0.saturating_add(wait))
    }
}
