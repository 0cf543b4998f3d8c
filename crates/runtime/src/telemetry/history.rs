//! The last hour of a node's key metrics and of its groups' lag, for charts and for anomaly
//! detection. It takes about 4 KB per metric and per group.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use milena_protocol::codec::Text;
use milena_reports::history::{Metric, Samples};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::trend::{Trend, Unusual};

/// The time between two samples of the node and of its topics.
pub const INTERVAL: Duration = Duration::from_secs(10);
/// The time between two samples of groups, which their coordinators must look up.
pub const GROUP_INTERVAL: Duration = Duration::from_secs(30);
/// How far back the history reaches.
pub const SPAN: Duration = Duration::from_secs(3_600);
/// The maximum number of groups with a history.
pub const MAX_GROUPS: usize = 1_000;
/// A change in lag of up to this many records is never an anomaly.
const LAG_TOLERANCE: f64 = 100.0;
/// The number of generation samples kept per group, which covers two minutes.
const GENERATIONS: usize = 5;
/// This many rebalances in two minutes leave a group hardly any time to consume.
const MANY_REBALANCES: i32 = 6;

#[derive(Clone, Debug)]
pub struct GroupSample {
    pub generation: i32,
    /// The lag in records over all partitions with a commit; `None` if it is unknown.
    pub lag: Option<i64>,
    /// The topics of those partitions.
    pub topics: BTreeSet<String>,
}

/// The history of a node.
#[derive(Debug, Default)]
pub struct History {
    node: Mutex<Sampled<Metric, MetricHistory>>,
    groups: Mutex<Sampled<Text, GroupHistory>>,
}

#[derive(Debug)]
struct Sampled<K, V> {
    entries: BTreeMap<K, V>,
    sampled_at: Option<Instant>,
}

impl<K, V> Default for Sampled<K, V> {
    fn default() -> Self {
        Self { entries: BTreeMap::new(), sampled_at: None }
    }
}

impl<K, V> Sampled<K, V> {
    fn empty_samples(&self, interval: Duration) -> Samples {
        Samples::new(interval, self.sampled_at.map(|at| at.elapsed()).unwrap_or_default())
    }
}

#[derive(Debug, Default)]
struct MetricHistory {
    /// One value per interval, oldest first; NaN where there was none.
    values: VecDeque<f32>,
    trend: Trend,
}

impl MetricHistory {
    fn push(&mut self, value: f64, interval: Duration) {
        if self.values.len() as u64 == SPAN.as_secs() / interval.as_secs() {
            self.values.pop_front();
        }
        self.values.push_back(value as f32);
        if value.is_finite() {
            self.trend.push(value);
        }
    }

    fn values(&self) -> impl Iterator<Item = f64> {
        self.values.iter().copied().map(f64::from)
    }
}

#[derive(Debug, Default)]
struct GroupHistory {
    lag: MetricHistory,
    /// The most recent samples of the group's generation.
    generations: VecDeque<i32>,
    /// The topics that count in any sample, each with the number of samples since it last did.
    topics: BTreeMap<String, usize>,
}

impl GroupHistory {
    fn push(&mut self, sample: GroupSample) {
        self.lag.push(sample.lag.map_or(f64::NAN, |lag| lag as f64), GROUP_INTERVAL);
        if self.generations.len() == GENERATIONS {
            self.generations.pop_front();
        }
        self.generations.push_back(sample.generation);
        self.topics.retain(|_, age| {
            *age += 1;
            *age < self.lag.values.len()
        });
        self.topics.extend(sample.topics.into_iter().map(|topic| (topic, 0)));
    }

    /// Returns the number of recent rebalances, if there were many and they have not stopped.
    fn rebalances(&self) -> Option<i32> {
        let (first, last) = (self.generations.front()?, self.generations.back()?);
        let has_settled = self.generations.iter().nth_back(1) == Some(last);
        Some(last.saturating_sub(*first)).filter(|count| *count >= MANY_REBALANCES && !has_settled)
    }
}

impl History {
    /// Adds a sample of the node. NaN stands for a metric without a value.
    pub fn push_node(&self, values: &[(Metric, f64)]) {
        let mut node = self.node.lock();
        node.sampled_at = Some(Instant::now());
        for (metric, value) in values {
            node.entries.entry(*metric).or_default().push(*value, INTERVAL);
        }
    }

    /// Adds a sample of all groups, and forgets the groups that are not in it. `None` stands for a
    /// sample that failed, and leaves a gap.
    pub fn push_groups(&self, samples: Option<BTreeMap<Text, GroupSample>>) {
        let mut groups = self.groups.lock();
        groups.sampled_at = Some(Instant::now());
        let Some(samples) = samples else {
            groups.entries.values_mut().for_each(|it| it.lag.push(f64::NAN, GROUP_INTERVAL));
            return;
        };
        groups.entries.retain(|group, _| samples.contains_key(group));
        for (group, sample) in samples {
            groups.entries.entry(group).or_default().push(sample);
        }
    }

    pub fn of_node(&self) -> Samples {
        let node = self.node.lock();
        let mut samples = node.empty_samples(INTERVAL);
        node.entries.iter().for_each(|(metric, history)| samples.insert(*metric, history.values()));
        samples
    }

    /// Returns the samples of a group's lag, which are empty unless this node coordinates it.
    pub fn of_group(&self, group: &str) -> Samples {
        let groups = self.groups.lock();
        let mut samples = groups.empty_samples(GROUP_INTERVAL);
        if let Some(history) = groups.entries.get(group) {
            samples.insert(Metric::Lag, history.lag.values());
            samples.topics = history.topics.keys().cloned().collect();
        }
        samples
    }

    /// Returns the node's metrics that are far from their usual values.
    pub fn anomalous_metrics(&self) -> Vec<(Metric, Unusual)> {
        let node = self.node.lock();
        let anomalies = node.entries.iter().filter_map(|(metric, history)| {
            Some((*metric, history.trend.unusual(tolerance(*metric)?)?))
        });
        anomalies.collect()
    }

    /// Returns the groups whose lag is unusually high.
    pub fn anomalous_groups(&self) -> Vec<(String, Unusual)> {
        let groups = self.groups.lock();
        let anomalies = groups.entries.iter().filter_map(|(group, history)| {
            let anomaly = history.lag.trend.unusual(LAG_TOLERANCE)?;
            (anomaly.now > anomaly.usual).then(|| (group.to_string(), anomaly))
        });
        anomalies.collect()
    }

    /// Returns the groups that keep rebalancing, with their rebalances in the last two minutes.
    pub fn rebalancing_groups(&self) -> BTreeMap<String, i32> {
        let groups = self.groups.lock();
        let entries = groups.entries.iter();
        entries.filter_map(|(group, it)| it.rebalances().map(|n| (group.to_string(), n))).collect()
    }
}

/// Returns the deviation that is too small to be an anomaly; `None` for a metric that would only
/// repeat the anomaly of another one.
fn tolerance(metric: Metric) -> Option<f64> {
    match metric {
        Metric::RecordsIn => Some(10.0),
        Metric::BytesIn | Metric::BytesOut => Some(100_000.0),
        Metric::ProduceLatency => Some(2.0),
        Metric::Errors => Some(0.5),
        Metric::Connections => Some(20.0),
        Metric::UnderReplicatedPartitions => Some(0.0),
        Metric::LoggedProblems => Some(3.0),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(group: &str, generation: i32, lag: i64) -> Option<BTreeMap<Text, GroupSample>> {
        let sample = GroupSample { generation, lag: Some(lag), topics: BTreeSet::new() };
        Some([(group.into(), sample)].into())
    }

    #[test]
    fn a_topic_is_listed_for_as_long_as_a_sample_counts_it() {
        let history = History::default();
        let first = GroupSample { generation: 1, lag: Some(5), topics: ["t".to_owned()].into() };
        history.push_groups(Some([("g".into(), first)].into()));
        (0..119).for_each(|_| history.push_groups(sample("g", 1, 0)));
        assert_eq!(history.of_group("g").topics, ["t"]);
        history.push_groups(sample("g", 1, 0));
        assert!(history.of_group("g").topics.is_empty());
    }

    #[test]
    fn only_groups_that_never_settle_count_as_rebalancing() {
        let after = |generations: &[i32]| {
            let history = History::default();
            generations.iter().for_each(|it| history.push_groups(sample("g", *it, 0)));
            history.rebalancing_groups().get("g").copied()
        };
        assert_eq!(after(&[3, 3, 6, 8, 8]), None, "its members were restarted once");
        assert_eq!(after(&[3, 20, 40, 49, 49]), None, "its many members have come or gone");
        assert_eq!(after(&[3, 20, 31, 40, 52, 66]), Some(46));
    }

    #[test]
    fn nodes_are_sampled_every_10_seconds_and_groups_every_30() {
        let history = History::default();
        history.push_node(&[(Metric::Requests, 1.0)]);
        history.push_groups(sample("g", 1, 0));
        let interval_ms = |samples| serde_json::to_value(samples).unwrap()["interval_ms"].clone();
        assert_eq!([history.of_node(), history.of_group("g")].map(interval_ms), [10_000, 30_000]);
    }

    #[test]
    fn lag_is_kept_for_an_hour_with_gaps_for_failed_samples() {
        let history = History::default();
        (0..500).for_each(|lag| history.push_groups(sample("g", 1, lag)));
        history.push_groups(None);
        let samples = history.of_group("g");
        assert_eq!(samples.values(Metric::Lag).len(), 120);
        assert_eq!(samples.values(Metric::Lag)[118..], [Some(499.0), None]);
        history.push_groups(sample("other", 1, 0));
        assert!(history.of_group("g").values(Metric::Lag).is_empty(), "it was deleted");
    }
}
