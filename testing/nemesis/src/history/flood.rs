//! Checks a flood: did it meet its limit from both sides, and were the other clients spared?

use std::collections::BTreeMap;
use std::time::Duration;

/// A flood requests this many times its limit.
pub const TIMES_LIMIT: f64 = 10.0;
/// The part of a limit that one client must be able to use.
const MIN_FILL: f64 = 0.5;
const MIB: f64 = 1_048_576.0;

/// The units that a flood has requested, such as offsets or jobs.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    pub admitted: u32,
    /// By the name of the error.
    pub rejected: BTreeMap<String, u32>,
}

/// One node's metrics of one kind of client state.
#[derive(Clone, Copy, Debug, Default)]
pub struct StateUsage {
    pub used_bytes: f64,
    pub limit_bytes: f64,
    pub rejections: f64,
    /// The memory of the whole process.
    pub resident_bytes: f64,
}

/// What the nodes have reported about a flood of client state.
#[derive(Clone, Debug, Default)]
pub struct StateReports {
    pub before: Vec<StateUsage>,
    pub after: Vec<StateUsage>,
    /// Whether health has named the flooding client.
    pub is_named: bool,
}

#[derive(Clone, Debug, Default)]
pub struct FloodHistory {
    pub tally: Tally,
    /// `None` if the flood leaves no client state.
    pub state: Option<StateReports>,
    /// The time from producer to consumer of each ordinary record before the flood.
    pub baseline: Vec<Duration>,
    /// The same during the flood.
    pub flooded: Vec<Duration>,
}

impl Tally {
    pub fn total(&self) -> u32 {
        self.admitted + self.rejected.values().sum::<u32>()
    }
}

fn sum(nodes: &[StateUsage], value: fn(&StateUsage) -> f64) -> f64 {
    nodes.iter().map(value).sum()
}

impl StateReports {
    /// Returns how many times the limit all requested units would take, at the cost of the admitted
    /// ones.
    pub fn times_limit(&self, tally: &Tally) -> f64 {
        let grown = sum(&self.after, |it| it.used_bytes) - sum(&self.before, |it| it.used_bytes);
        let unit_bytes = grown / f64::from(tally.admitted.max(1));
        unit_bytes * f64::from(tally.total()) / sum(&self.after, |it| it.limit_bytes).max(1.0)
    }

    fn check(&self, tally: &Tally) -> Vec<String> {
        let limit_bytes = sum(&self.after, |it| it.limit_bytes);
        let is_counted =
            sum(&self.after, |it| it.rejections) > sum(&self.before, |it| it.rejections);
        let rules = [
            (self.times_limit(tally) >= TIMES_LIMIT, "the flood did not reach ten times its limit"),
            (
                sum(&self.after, |it| it.used_bytes) >= limit_bytes * MIN_FILL,
                "the flood got less than half of its limit",
            ),
            (
                self.after.iter().all(|it| it.used_bytes <= it.limit_bytes),
                "a node holds more than its limit",
            ),
            (!tally.rejected.is_empty(), "the flood was never rejected"),
            (is_counted, "the metrics count no rejection"),
            (self.is_named, "health does not name the flooding client"),
        ];
        rules.into_iter().filter(|(holds, _)| !holds).map(|(_, text)| text.to_owned()).collect()
    }

    fn describe(&self, tally: &Tally) -> String {
        let describe = |(before, after): (&StateUsage, &StateUsage)| {
            let (used, limit) = (after.used_bytes / MIB, after.limit_bytes / MIB);
            let (early, late) = (before.resident_bytes / MIB, after.resident_bytes / MIB);
            format!("{used:.1} of {limit:.1} MiB, resident {early:.0} to {late:.0}")
        };
        let nodes = Vec::from_iter(self.before.iter().zip(&self.after).map(describe));
        format!("\n  {:.1} times the limit; {}", self.times_limit(tally), nodes.join("; "))
    }
}

impl FloodHistory {
    /// Returns a summary and the violations. The p99 may double, and exceed that by `margin`.
    pub fn check(&self, margin: Duration) -> (String, Vec<String>) {
        let Self { tally, state, baseline, flooded } = self;
        let mut summary = format!("{} admitted, rejected: {:?}", tally.admitted, tally.rejected);
        summary.extend(state.iter().map(|it| it.describe(tally)));
        let mut violations = state.as_ref().map_or_else(Vec::new, |it| it.check(tally));
        match percentiles(baseline).zip(percentiles(flooded)) {
            Some((calm, busy)) => {
                let line = format!("\n  p50, p99, max: {calm:.1?} before, {busy:.1?} during it");
                summary.push_str(&line);
                let ([_, calm, _], [_, busy, _]) = (calm, busy);
                if busy > calm * 2 + margin {
                    violations.push(format!("the others' p99 rose from {calm:.1?} to {busy:.1?}"));
                }
            }
            None => violations.push("the others' latency was not measured".to_owned()),
        }
        (summary, violations)
    }
}

/// Returns the median, the p99 and the maximum.
fn percentiles(latencies: &[Duration]) -> Option<[Duration; 3]> {
    let mut sorted = latencies.to_vec();
    sorted.sort_unstable();
    let last = sorted.len().checked_sub(1)?;
    Some([50, 99, 100].map(|percent| sorted[last * percent / 100]))
}
