//! Counts the unfinished records of a share partition, for metrics.

use milena_protocol::ids::{Offset, Timestamp};

use super::machine::SharePartition;
use super::rules::ShareRules;

/// The unfinished records, except those that only await their dead letter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShareBacklog {
    /// Those that are neither in flight nor scheduled. Each offset that was not read counts.
    pub waiting: i64,
    pub in_flight: i64,
    /// Those whose delivery time is in the future.
    pub scheduled: i64,
    /// The first waiting offset that is not known to wait for a time.
    pub first_due: Option<Offset>,
    /// The first end of a backoff or a schedule. It is past if the lock limit holds a record back.
    pub next_due_at: Option<Timestamp>,
}

impl<R: ShareRules> SharePartition<R> {
    /// `upper` is the offset before which the group may read.
    pub fn backlog(&self, upper: Offset, now: Timestamp) -> ShareBacklog {
        let (totals, lists) = (self.ranges.totals(), &self.waiting);
        let (scheduled, unread) = (self.not_due(now).0, (upper.0 - self.end().0).max(0));
        let firsts =
            [self.ranges.first_available(), lists.blocked.first(), lists.unscanned.first()];
        let times = [lists.retries.next_due_at(), lists.scheduled.next_due_at()];
        ShareBacklog {
            waiting: totals.available + totals.failed + lists.records() - scheduled + unread,
            in_flight: totals.acquired + totals.finishing,
            scheduled,
            first_due: firsts.into_iter().flatten().min().or((unread > 0).then(|| self.end())),
            next_due_at: times.into_iter().flatten().min(),
        }
    }
}
