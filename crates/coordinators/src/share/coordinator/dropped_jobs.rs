//! The jobs that were deleted before a group finished them, which an undo gives back to it.
//!
//! The start offset passes them like finished ones. The coordinator tells them apart by the log
//! start offset that comes with each write of a leader, or of a link. A seek comes without one, so
//! all jobs that it passes count until the next such write.

use milena_cluster::finished_ranges::{FinishedRange, FinishedRanges};
use milena_protocol::ids::{Offset, Timestamp};

use crate::share::state::RemovalWindow;

/// With a key, they fit into the default `max.message.bytes`. That is about 300,000 ranges.
const MAX_BYTES: usize = 1_000_000;
/// The bucket follows a removal with a delay, and its time for an undo begins only then.
const MARGIN_MS: i64 = 24 * 3_600_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DroppedJobs {
    pub ranges: FinishedRanges,
    /// Until when the ranges stay exact.
    pub until: Timestamp,
}

impl DroppedJobs {
    pub(super) fn is_empty(&self) -> bool {
        self.ranges.packed.is_empty()
    }

    /// Returns them after a seek from `old_start` to `start`, which passes these unfinished jobs.
    pub(super) fn after_seek(
        &self,
        old_start: Offset,
        start: Offset,
        passed: &FinishedRanges,
    ) -> Self {
        Self { ranges: join(&self.ranges.below(old_start.min(start)), passed), until: self.until }
    }

    /// Returns them after a write that passes these deleted jobs, if it changes them.
    pub(super) fn after_write(
        &self,
        (old_start, follows_seek): (Offset, bool),
        passed: &FinishedRanges,
        window: Option<RemovalWindow>,
        now: Timestamp,
    ) -> Option<Self> {
        let has_expired = self.until < now;
        let Some(window) = window else {
            return (has_expired && !self.is_empty()).then(Self::default);
        };
        if passed.packed.is_empty() && (self.is_empty() || !(follows_seek || has_expired)) {
            return None;
        }
        let earlier = match (follows_seek, has_expired) {
            (true, _) => self.ranges.below(old_start.min(window.log_start)),
            // One range costs nothing, and skips no job if an undo is possible after all.
            (_, true) => join_first(&self.ranges.below(old_start), usize::MAX),
            _ => self.ranges.below(old_start),
        };
        let until = now.0.saturating_add(window.undo_ms).saturating_add(MARGIN_MS);
        Some(Self { ranges: join(&earlier, passed), until: self.until.max(Timestamp(until)) })
    }
}

/// Beyond the limit, the oldest ranges become one, so that an undo repeats jobs and skips none.
fn join(earlier: &FinishedRanges, later: &FinishedRanges) -> FinishedRanges {
    let mut all = FinishedRanges::pack(&mut earlier.iter().chain(later.iter()));
    while all.packed.len() > MAX_BYTES {
        all = join_first(&all, all.iter().count() / 4);
    }
    all
}

fn join_first(all: &FinishedRanges, count: usize) -> FinishedRanges {
    let mut ranges = all.iter();
    let first = ranges.by_ref().take(count);
    let first = first.reduce(|first, last| FinishedRange { end: last.end, ..first });
    FinishedRanges::pack(&mut first.into_iter().chain(ranges))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beyond_the_limit_the_oldest_ranges_are_joined() {
        let job = |at: i64| FinishedRange {
            first: Offset(2 * at),
            end: Offset(2 * at + 1),
            dead_letter_count: 0,
        };
        let jobs = FinishedRanges::pack(&mut (0..400_000).map(job));
        let kept = join(&FinishedRanges::default(), &jobs);
        assert_eq!(kept.iter().next(), Some(FinishedRange { end: job(99_999).end, ..job(0) }));
        assert!(kept.iter().skip(1).eq((100_000..400_000).map(job)));
    }
}
