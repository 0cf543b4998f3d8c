//! Checks the samples of a soak: was everything used, and did the use of resources stay flat?
//!
//! Time is counted in retention periods. After the warm-up, the lowest sample of one period is
//! compared with that of the last one: a leak raises it, and segments that await their compaction
//! do not. For a process that has run for long enough, both are from its life.

use std::collections::BTreeMap;

use serde::Serialize;

pub const WARM_UP_PERIODS: f64 = 2.0;
/// A measure may grow by this factor and its margin, because leaders and clients move.
const GROWTH: f64 = 1.25;
/// Each measure with its margin, and whether a restart resets it.
const MEASURES: [(&str, f64, bool); 6] = [
    ("anonymous MiB", 8.0, true),
    ("threads", 4.0, true),
    ("descriptors", 16.0, true),
    ("maps", 32.0, true),
    ("disk MiB", 8.0, false),
    ("files", 32.0, false),
];

/// The measures of a node or of the bucket. A node also has its `pid`.
pub type Usage = BTreeMap<&'static str, f64>;

#[derive(Clone, Debug, Default, Serialize)]
pub struct Sample {
    pub periods: f64,
    pub usage: BTreeMap<String, Usage>,
    pub events: BTreeMap<String, u64>,
}

/// Returns a line for each node and the bucket, and the violations.
pub fn check(samples: &[Sample]) -> (String, Vec<String>) {
    let Some(last) = samples.last().filter(|it| it.periods >= WARM_UP_PERIODS + 2.0) else {
        return (String::new(), vec!["growth cannot be judged in under four periods".to_owned()]);
    };
    let halfway = &samples[samples.len() / 2].events;
    let idle = last.events.iter().filter(|(name, count)| halfway.get(*name) == Some(count));
    let mut violations: Vec<_> = idle.map(|it| format!("no {} in the second half", it.0)).collect();
    let mut table = String::new();
    for subject in last.usage.keys() {
        let value = |it: &Sample, measure: &str| it.usage.get(subject)?.get(measure).copied();
        let lowest = |measure: &str, start: f64| {
            let period = samples.iter().filter(|it| (start..=start + 1.0).contains(&it.periods));
            period.filter_map(|it| value(it, measure)).min_by(f64::total_cmp)
        };
        let first = samples.iter().find(|it| value(it, "pid") == value(last, "pid"));
        let settled = WARM_UP_PERIODS.max(first.unwrap_or(last).periods + 0.5);
        let is_long_lived = settled + 2.0 <= last.periods;
        table += &format!("\n  {subject}{}:", if is_long_lived { "" } else { " (restarted)" });
        for (measure, margin, is_reset) in MEASURES {
            let start = if is_reset && is_long_lived { settled } else { WARM_UP_PERIODS };
            // A long fault leaves a gap between two samples.
            let start = samples.iter().find(|it| it.periods >= start).unwrap_or(last).periods;
            let both = lowest(measure, start).zip(lowest(measure, last.periods - 1.0));
            let Some((early, late)) = both else { continue };
            table += &format!(" {measure} {early:.0} to {late:.0};");
            if late > early * GROWTH + margin {
                violations.push(format!("{subject}: {measure} grew from {early:.1} to {late:.1}"));
            }
        }
    }
    (table, violations)
}
