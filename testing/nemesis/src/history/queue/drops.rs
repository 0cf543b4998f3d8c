//! The brokers' counts of dropped jobs, and whether they cover the jobs that ended unfinished.
//!
//! The counts name no jobs and can be too high, so the check is that none is too low.

use std::collections::BTreeMap;
use std::ops::Range;

/// A `reason` of `milena_share_dropped_records_total`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DropReason {
    DeliveryLimit,
    Rejected,
    Deleted,
}

/// A job that is neither accepted nor a dead letter.
pub(super) struct DroppedJob {
    /// Why it may have been dropped; not empty.
    pub(super) reasons: Vec<DropReason>,
    /// When that may have happened, in microseconds since the Unix epoch.
    pub(super) during: Range<u64>,
}

/// The highest count that each partition has shown, for one group. A new leader that does not
/// continue the count therefore leaves it too low.
#[derive(Clone, Debug, Default)]
pub struct DropCounts(BTreeMap<(DropReason, String), usize>);

impl DropReason {
    pub const ALL: [Self; 3] = [Self::DeliveryLimit, Self::Rejected, Self::Deleted];

    /// Returns `None` for a reason that nothing in the workload gives.
    pub fn parse(label: &str) -> Option<Self> {
        match label {
            "delivery_limit" => Some(Self::DeliveryLimit),
            "rejected" => Some(Self::Rejected),
            "deleted" => Some(Self::Deleted),
            _ => None,
        }
    }
}

impl DropCounts {
    pub fn note(&mut self, partition: &str, reason: DropReason, count: usize) {
        let highest = self.0.entry((reason, partition.to_owned())).or_default();
        *highest = count.max(*highest);
    }

    pub fn total(&self, reasons: &[DropReason]) -> usize {
        self.0.iter().filter(|(key, _)| reasons.contains(&key.0)).map(|(_, count)| count).sum()
    }

    /// Returns the largest number of jobs that the counts lack, with their reasons. Each job can be
    /// matched with a count of its own exactly if no set of reasons lacks any (Hall's theorem).
    pub(super) fn deficit(&self, jobs: &[DroppedJob]) -> (usize, Vec<DropReason>) {
        let deficits = (1..1_usize << DropReason::ALL.len()).rev().map(|set| {
            let all = DropReason::ALL.into_iter();
            let reasons: Vec<_> = all.filter(|it| (set >> *it as usize) & 1 == 1).collect();
            let within = |job: &&DroppedJob| job.reasons.iter().all(|it| reasons.contains(it));
            (jobs.iter().filter(within).count().saturating_sub(self.total(&reasons)), reasons)
        });
        deficits.max_by_key(|it| it.0).unwrap_or_default()
    }
}
