//! Holds new records back until a fixed time after they were appended.
//!
//! Records become due in the order of the log, so they have no state of their own: delivery stops
//! at the first batch that is too young. A producer chooses its timestamps, so the leader notes
//! when the log grows, in a bounded number of marks. A record that arrived unobserved counts as
//! appended when the leader first sees it, unless a broker has set its timestamp.

use std::collections::VecDeque;
use std::time::Duration;

use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_protocol::ids::{Offset, Timestamp};

use super::input::LogBatch;
use crate::share::backoff::ROUNDING_MS;

/// The number of marks within one delay. A longer delay has a coarser resolution.
const MAX_MARKS: u64 = 8_192;
const FINEST_RESOLUTION_MS: u64 = 5;

/// When a log has grown, as its leader has observed it. Valid within one leader epoch.
#[derive(Clone, Debug, Default)]
pub struct AppendTimes {
    /// Ordered by both fields.
    pub(super) marks: VecDeque<AppendMark>,
}

/// The records before `end` were appended before `at`.
#[derive(Clone, Copy, Debug)]
pub(super) struct AppendMark {
    end: Offset,
    at: MonotonicTime,
}

#[derive(Clone, Debug, Default)]
pub(super) struct DeliveryDelay {
    delay: Duration,
    times: AppendTimes,
    /// The end of the log when the delay took effect here.
    unobserved_end: Option<Offset>,
    /// When the first new batch is due, if it was found to be too young.
    held_until: Option<MonotonicTime>,
}

impl DeliveryDelay {
    pub(super) fn new(times: AppendTimes) -> Self {
        Self { times, ..Self::default() }
    }

    pub(super) fn configure(&mut self, now: MonotonicTime, delay: Duration) {
        if delay.is_zero() {
            *self = Self::default();
        } else if delay != self.delay {
            (self.delay, self.held_until) = (delay, None);
            // A longer delay may have rounded it far up.
            if let Some(last) = self.times.marks.back_mut() {
                last.at = last.at.min(MonotonicTime(now.0 + 1));
            }
        }
    }

    /// Notes that the log has reached `end` by now.
    pub(super) fn appended(&mut self, now: MonotonicTime, end: Offset) {
        if self.delay.is_zero() {
            return;
        }
        self.unobserved_end.get_or_insert(end);
        let resolution = (self.delay.as_millis() as u64 / MAX_MARKS).max(FINEST_RESOLUTION_MS);
        // Always later than `now`, which lacks the fraction of a millisecond.
        let at = MonotonicTime((now.0 / resolution + 1) * resolution);
        let marks = &mut self.times.marks;
        match marks.back_mut() {
            Some(last) if end <= last.end => {}
            Some(last) if at <= last.at => last.end = end,
            _ => marks.push_back(AppendMark { end, at }),
        }
        // One mark stands for all records that are due.
        while marks.get(1).is_some_and(|mark| mark.at.plus(self.delay) <= now) {
            marks.pop_front();
        }
    }

    /// Holds back new records if this batch, the first of them, is not due. `origin` relates
    /// timestamps to the monotonic clock.
    pub(super) fn hold_unless_due(
        &mut self,
        now: MonotonicTime,
        origin: ClockReading,
        batch: &LogBatch,
    ) {
        self.appended(now, batch.end);
        let marks = &self.times.marks;
        let Some(mark) = marks.get(marks.partition_point(|mark| mark.end < batch.end)) else {
            return;
        };
        let mut due_at = mark.at.plus(self.delay);
        // The wall clock may have been set since the origin, so later timestamps do not count.
        if let Some(appended_at) = batch.appended_at
            && Some(batch.end) <= self.unobserved_end
        {
            let wait = self.delay.as_millis() as i64 + ROUNDING_MS;
            due_at = due_at.min(origin.instant_at(Timestamp(appended_at.0.saturating_add(wait))));
        }
        self.held_until = Some(due_at).filter(|due_at| now < *due_at);
    }

    pub(super) fn held_until(&self) -> Option<MonotonicTime> {
        self.held_until
    }

    pub(super) fn release_if_due(&mut self, now: MonotonicTime) {
        self.held_until = self.held_until.filter(|due_at| now < *due_at);
    }

    /// Returns the observed times, unless there is no delay.
    pub(super) fn times(&self) -> Option<&AppendTimes> {
        (!self.delay.is_zero()).then_some(&self.times)
    }
}
