//! The last hour of a node's key metrics, for anomaly detection. Sampled every ten seconds and kept
//! in a few hundred kilobytes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use milena_admin::health::{NodeObservations, PartitionHealth};
use milena_broker::api::Broker;
use milena_broker::monitoring::expiring_certificates;
use milena_broker::monitoring::logging::problems_logged;
use milena_protocol::api::ApiKey;
use parking_lot::Mutex;

use crate::context::known_nodes::KnownNodes;
use crate::monitoring::blocked_consumers::HeldReaders;
use crate::monitoring::group_scrape;
use crate::monitoring::reassignment_jobs::Migrations;
use crate::monitoring::trend::{Trend, Unusual};

/// The time between two samples.
pub const INTERVAL: Duration = Duration::from_secs(10);
/// Groups are sampled only once per this many samples, because their coordinators must look them
/// up.
const SAMPLES_PER_GROUPS: usize = 3;
/// The maximum number of groups with a history.
const MAX_GROUPS: usize = 200;

/// The number of generation samples kept per group, which covers two minutes.
const GENERATIONS: usize = 5;
/// This many rebalances in two minutes leave a group hardly any time to consume.
const MANY_REBALANCES: i32 = 6;

/// A sampled metric of the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeMetric {
    /// Records produced per second.
    RecordsWritten,
    /// Bytes produced per second.
    BytesWritten,
    /// Bytes consumed per second.
    BytesRead,
    /// Produce latency, in milliseconds.
    WriteTime,
    /// Failed requests per second.
    FailedRequests,
    /// Open connections.
    Connections,
    /// Under-replicated partitions that this node leads.
    MissingReplicas,
    /// Warnings and errors logged per minute.
    LoggedProblems,
}

impl NodeMetric {
    pub const ALL: [Self; 8] = [
        Self::RecordsWritten,
        Self::BytesWritten,
        Self::BytesRead,
        Self::WriteTime,
        Self::FailedRequests,
        Self::Connections,
        Self::MissingReplicas,
        Self::LoggedProblems,
    ];

    /// Returns the display name.
    pub fn name(self) -> &'static str {
        match self {
            Self::RecordsWritten => "Records written per second",
            Self::BytesWritten => "Bytes written per second",
            Self::BytesRead => "Bytes read per second",
            Self::WriteTime => "Produce latency in milliseconds",
            Self::FailedRequests => "Failed requests per second",
            Self::Connections => "Open connections",
            Self::MissingReplicas => "Under-replicated partitions",
            Self::LoggedProblems => "Warnings and errors logged per minute",
        }
    }

    /// Returns the deviation that is too small to count as an anomaly.
    fn tolerance(self) -> f64 {
        match self {
            Self::RecordsWritten => 10.0,
            Self::BytesWritten | Self::BytesRead => 100_000.0,
            Self::WriteTime => 2.0,
            Self::FailedRequests => 0.5,
            Self::Connections => 20.0,
            Self::MissingReplicas => 0.0,
            Self::LoggedProblems => 3.0,
        }
    }
}

/// A snapshot of the node's counters.
#[derive(Clone, Copy, Debug, Default)]
struct Counters {
    records: u64,
    bytes_written: u64,
    bytes_read: u64,
    writes: u64,
    write_us: u64,
    failures: u64,
    problems: u64,
}

impl Counters {
    fn read(broker: &Broker) -> Self {
        let topics = broker.metrics.all_topics();
        let produce = broker.metrics.api(ApiKey::Produce);
        let errors = ApiKey::all().filter_map(|key| broker.metrics.api(key));
        Self {
            records: topics.messages_in.now(),
            bytes_written: topics.bytes_in.now(),
            bytes_read: topics.bytes_out.now(),
            writes: produce.map_or(0, |counts| counts.requests.now()),
            write_us: produce.map_or(0, |counts| counts.duration_us.now()),
            failures: errors.map(|counts| counts.errors.now()).sum::<u64>()
                + topics.failed_produce_requests.now()
                + topics.failed_fetch_requests.now(),
            problems: problems_logged(),
        }
    }
}

/// The history of a group.
#[derive(Debug, Default)]
struct GroupHistory {
    /// The consumer lag, in records.
    behind: Trend,
    /// The most recent samples of the group's generation.
    generations: VecDeque<i32>,
}

impl GroupHistory {
    fn push(&mut self, behind: i64, generation: i32) {
        self.behind.push(behind as f64);
        if self.generations.len() == GENERATIONS {
            self.generations.pop_front();
        }
        self.generations.push_back(generation);
    }

    /// Returns the number of recent rebalances, if there were many and the group is still
    /// rebalancing.
    fn rebalances(&self) -> Option<i32> {
        let (first, last) = (self.generations.front()?, self.generations.back()?);
        let has_settled = self.generations.iter().nth_back(1) == Some(last);
        Some(last.saturating_sub(*first)).filter(|count| *count >= MANY_REBALANCES && !has_settled)
    }
}

/// The history of a node.
#[derive(Debug, Default)]
pub struct History {
    figures: Mutex<BTreeMap<NodeMetric, Trend>>,
    groups: Mutex<BTreeMap<String, GroupHistory>>,
    /// The partitions whose consumers are blocked by a transaction.
    held_readers: HeldReaders,
    /// The cached state of the other nodes.
    pub nodes: Arc<KnownNodes>,
    /// The reassignments started from the console.
    pub migrations: Arc<Migrations>,
}

impl History {
    /// Returns the samples of a metric, oldest first.
    pub fn of(&self, figure: NodeMetric) -> Vec<f64> {
        self.figures.lock().get(&figure).map(Trend::samples).unwrap_or_default()
    }

    /// Returns the samples of a group's lag in records, oldest first.
    pub fn of_group(&self, group: &str) -> Vec<f64> {
        self.groups.lock().get(group).map(|one| one.behind.samples()).unwrap_or_default()
    }

    /// Returns the metrics that are far from their usual values.
    pub fn unusual(&self) -> Vec<(NodeMetric, Unusual)> {
        let figures = self.figures.lock();
        let unusual = figures
            .iter()
            .filter_map(|(figure, trend)| Some((*figure, trend.unusual(figure.tolerance())?)));
        unusual.collect()
    }

    /// Returns the groups whose lag is unusually high.
    pub fn anomalous_groups(&self) -> Vec<(String, Unusual)> {
        let groups = self.groups.lock();
        let unusual = groups.iter().filter_map(|(group, history)| {
            let found = history.behind.unusual(100.0).filter(|found| found.now > found.usual);
            Some((group.clone(), found?))
        });
        unusual.collect()
    }

    /// Returns the node's observations about itself.
    fn noticed(&self, broker: &Broker) -> NodeObservations {
        let groups = self.groups.lock();
        let often =
            |(group, one): (&String, &GroupHistory)| Some((group.clone(), one.rebalances()?));
        let held = self.held_readers.long(Instant::now()).into_iter();
        NodeObservations {
            restless_groups: groups.iter().filter_map(often).collect(),
            held_readers: held.map(|(partition, wait)| (partition, wait.as_secs())).collect(),
            held_letters: broker.share.partitions.held_letters(),
            slow_followers: broker.replicas.slow_followers(),
            certificates: expiring_certificates(&broker.config, SystemTime::now()),
            ..NodeObservations::default()
        }
    }

    fn add(&self, broker: &Broker, before: &Counters, now: &Counters, seconds: f64) {
        let rate = |now: u64, before: u64| now.saturating_sub(before) as f64 / seconds;
        let image = broker.metadata.image();
        let led = image.topics().flat_map(|topic| topic.partitions()).filter(|(_, one)| {
            one.leader == broker.node_id && PartitionHealth::of(one, 1).is_under_replicated()
        });
        let missing = led.count();
        let writes = now.writes.saturating_sub(before.writes);
        let write_ms = now.write_us.saturating_sub(before.write_us) as f64 / 1e3;
        let mut figures = self.figures.lock();
        for (figure, value) in [
            (NodeMetric::RecordsWritten, Some(rate(now.records, before.records))),
            (NodeMetric::BytesWritten, Some(rate(now.bytes_written, before.bytes_written))),
            (NodeMetric::BytesRead, Some(rate(now.bytes_read, before.bytes_read))),
            (NodeMetric::WriteTime, (writes > 0).then(|| write_ms / writes as f64)),
            (NodeMetric::FailedRequests, Some(rate(now.failures, before.failures))),
            (NodeMetric::Connections, Some(broker.metrics.connections() as f64)),
            (NodeMetric::MissingReplicas, Some(missing as f64)),
            (NodeMetric::LoggedProblems, Some(rate(now.problems, before.problems) * 60.0)),
        ] {
            if let Some(value) = value {
                figures.entry(figure).or_default().push(value);
            }
        }
    }

    async fn add_groups(&self, broker: &Arc<Broker>) {
        let state = group_scrape::groups(broker).await;
        let mut groups = self.groups.lock();
        let is_there = |name: &String| state.groups.iter().any(|group| group.group == *name);
        groups.retain(|name, _| is_there(name));
        for group in &state.groups {
            let behind: i64 = group.partitions.iter().map(|one| one.lag).sum();
            if groups.len() < MAX_GROUPS || groups.contains_key(&group.group) {
                groups.entry(group.group.clone()).or_default().push(behind, group.generation);
            }
        }
    }
}

/// Estimates the size of a record in the log, from one of the topic's local partitions.
fn record_bytes(broker: &Broker, topic: &str) -> Option<f64> {
    let image = broker.metadata.image();
    let topic = image.topic(topic)?;
    topic.partitions().find_map(|(index, _)| {
        let partition = broker.replicas.hosting(&topic.id(), index).ok()?;
        let offsets = partition.reader().offsets();
        let records = offsets.high_watermark.0 - offsets.log_start_offset.0;
        (records > 0).then(|| partition.reader().size_bytes() as f64 / records as f64)
    })
}

/// Takes samples until the runtime shuts down.
pub async fn record(broker: Arc<Broker>, history: Arc<History>) {
    let mut before = (Instant::now(), Counters::read(&broker));
    for sample in 1_usize.. {
        tokio::time::sleep(INTERVAL).await;
        let now = (Instant::now(), Counters::read(&broker));
        let seconds = (now.0 - before.0).as_secs_f64();
        history.add(&broker, &before.1, &now.1, seconds);
        history.held_readers.look(&broker);
        let topics = broker.metrics.topic_totals();
        broker.metrics.observed.rates.look(&topics, seconds, |topic| record_bytes(&broker, topic));
        before = now;
        if sample.is_multiple_of(SAMPLES_PER_GROUPS)
            && !broker.coordinators.groups.loaded().is_empty()
        {
            history.add_groups(&broker).await;
        }
        broker.metrics.observed.notice(history.noticed(&broker));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A group whose members keep crashing must not look healthy.
    #[test]
    fn only_groups_that_never_settle_are_restless() {
        let after = |generations: &[i32]| {
            let mut history = GroupHistory::default();
            generations.iter().for_each(|generation| history.push(0, *generation));
            history.rebalances()
        };
        assert_eq!(after(&[3, 3, 6, 8, 8]), None, "its members were restarted once");
        assert_eq!(after(&[3, 20, 40, 49, 49]), None, "its many members have come or gone");
        assert_eq!(after(&[3, 20, 31, 40, 52, 66]), Some(46));
    }
}
