//! Checks that no partition is unavailable for too long, and that health does not pass meanwhile.
//! All times count from the start of the run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use serde::Serialize;

/// Health may pass this long after an outage begins, because no detector is instant. It may also
/// pass this long before the end, because a client notices a recovery only after its timeout.
pub const HEALTH_GRACE: Duration = Duration::from_secs(5);
/// A busy machine causes shorter outages without any fault.
const SHORTEST_RELAPSE: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Operation {
    /// A write with `acks=all`.
    Write,
    /// A read that returns a new record.
    Read,
}

/// The time between two successes of an operation on a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Outage {
    pub partition: i32,
    pub operation: Operation,
    pub time: Range<Duration>,
}

#[derive(Clone, Debug)]
pub struct FaultPeriod {
    pub name: String,
    pub time: Range<Duration>,
    /// Whether an outage counts only once the fault is healed.
    pub may_stop_service: bool,
}

/// One run of `milena cluster health`.
#[derive(Clone, Debug)]
pub struct HealthSample {
    pub time: Range<Duration>,
    pub has_passed: bool,
}

#[derive(Clone, Debug, Default)]
pub struct OutageHistory {
    pub outages: Vec<Outage>,
    /// In the order of their injection.
    pub faults: Vec<FaultPeriod>,
    pub health: Vec<HealthSample>,
}

#[derive(Clone, Debug, Default)]
pub struct OutageReport {
    /// The longest outage that counts, by the names of the faults that caused it.
    pub longest: BTreeMap<String, Duration>,
    /// For each cause, the longest outage above the limit, and the longest that health missed.
    pub violations: Vec<String>,
}

impl OutageHistory {
    pub fn check(&self, limit: Duration) -> OutageReport {
        let mut outages: Vec<_> = self.outages.iter().map(|it| (self.counted(it), it)).collect();
        // A longer outage replaces the entries of a shorter one.
        outages.sort_by_key(|(length, _)| *length);
        let mut longest = BTreeMap::new();
        let (mut too_long, mut missed) = (BTreeMap::new(), BTreeMap::new());
        for (length, outage) in outages {
            let cause = self.cause(outage);
            if length > limit {
                let text =
                    format!("{cause}: an outage of {length:.1?} exceeds {limit:?}: {outage}");
                too_long.insert(cause.clone(), text);
            }
            if let Some(at) = self.health_passed_at(outage) {
                let text = format!("{cause}: health passed at {at:.1?}, but {outage}");
                missed.insert(cause.clone(), text);
            }
            longest.insert(cause, length);
        }
        let violations = too_long.into_values().chain(missed.into_values()).collect();
        OutageReport { longest, violations }
    }

    /// Describes the first outage of each fault that has already lasted for `settling`.
    pub fn find_relapses(&self, settling: Duration) -> Vec<String> {
        let find = |fault: &FaultPeriod| {
            let settled_at = fault.time.start + settling;
            let outage = self.outages.iter().find(|it| {
                it.time.start.max(settled_at) + SHORTEST_RELAPSE <= it.time.end.min(fault.time.end)
            })?;
            Some(format!("{}: service is not normal after {settling:?}: {outage}", fault.name))
        };
        self.faults.iter().filter(|fault| !fault.may_stop_service).filter_map(find).collect()
    }

    /// Returns the longest part of an outage during which no fault may stop the service.
    fn counted(&self, outage: &Outage) -> Duration {
        let (mut from, mut longest) = (outage.time.start, Duration::ZERO);
        for fault in self.faults_during(outage).filter(|fault| fault.may_stop_service) {
            longest = longest.max(fault.time.start.saturating_sub(from));
            from = from.max(fault.time.end);
        }
        longest.max(outage.time.end.saturating_sub(from))
    }

    /// Names the faults during an outage, or else the last one before it.
    fn cause(&self, outage: &Outage) -> String {
        let names: BTreeSet<_> = self.faults_during(outage).map(|it| it.name.as_str()).collect();
        match self.faults.iter().rfind(|fault| fault.time.start < outage.time.end) {
            None => "no fault".to_owned(),
            Some(last) if names.is_empty() => format!("after {}", last.name),
            Some(_) => Vec::from_iter(names).join("+"),
        }
    }

    fn faults_during(&self, outage: &Outage) -> impl Iterator<Item = &FaultPeriod> {
        let Range { start, end } = outage.time;
        self.faults.iter().filter(move |fault| fault.time.start < end && start < fault.time.end)
    }

    fn health_passed_at(&self, outage: &Outage) -> Option<Duration> {
        let Range { start, end } = outage.time;
        let mut passes = self.health.iter().filter(|it| it.has_passed).map(|it| &it.time);
        let pass =
            passes.find(|it| start + HEALTH_GRACE <= it.start && it.end + HEALTH_GRACE <= end);
        pass.map(|time| time.start)
    }
}

impl fmt::Display for Outage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { partition, operation, time: Range { start, end } } = self;
        let failure = match operation {
            Operation::Write => "acknowledged no write",
            Operation::Read => "delivered no record",
        };
        write!(f, "partition {partition} {failure} from {start:.1?} to {end:.1?}")
    }
}
