//! The last hour of the figures that show whether a node is as it usually is. A sample every ten
//! seconds, kept in a few hundred kilobytes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use milena_broker::background::certificates::ending_certificates;
use milena_broker::broker::Broker;
use milena_broker::diagnosis::{NodeObservations, PartitionHealth};
use milena_broker::telemetry::logging::problems_logged;
use milena_protocol::api::ApiKey;
use parking_lot::Mutex;

use crate::group_scrape;
use crate::held_readers::HeldReaders;
use crate::known_nodes::KnownNodes;
use crate::migrations::Migrations;
use crate::trend::{Trend, Unusual};

/// The time between two samples.
pub const INTERVAL: Duration = Duration::from_secs(10);
/// Groups are asked once in so many samples: their coordinators have to look them up.
const SAMPLES_PER_GROUPS: usize = 3;
/// The most groups with a history.
const MAX_GROUPS: usize = 200;

/// The generations of a group that are kept, over two minutes.
const GENERATIONS: usize = 5;
/// So many rebalances in these two minutes leave a group hardly any time to read.
const MANY_REBALANCES: i32 = 6;

/// A figure of the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeFigure {
    /// Records that clients wrote, per second.
    RecordsWritten,
    /// Bytes that clients wrote, per second.
    BytesWritten,
    /// Bytes that clients read, per second.
    BytesRead,
    /// The time until a write is answered, in milliseconds.
    WriteTime,
    /// Requests that failed, per second.
    FailedRequests,
    /// Open connections.
    Connections,
    /// Partitions that this node leads and that lack replicas.
    MissingReplicas,
    /// Lines that the node logged as warnings or errors, per minute.
    LoggedProblems,
}

impl NodeFigure {
    /// All figures.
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

    /// Its name, for people.
    pub fn name(self) -> &'static str {
        match self {
            Self::RecordsWritten => "Records written per second",
            Self::BytesWritten => "Bytes written per second",
            Self::BytesRead => "Bytes read per second",
            Self::WriteTime => "Milliseconds until a write is answered",
            Self::FailedRequests => "Failed requests per second",
            Self::Connections => "Open connections",
            Self::MissingReplicas => "Partitions that lack replicas",
            Self::LoggedProblems => "Warnings and errors logged per minute",
        }
    }

    /// A difference that is too small to matter.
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

/// Counters at one moment.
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
    /// The records that it has not read.
    behind: Trend,
    /// Its last generations.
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

    /// How often it has shared out its partitions in the last minutes, if that is often and has not
    /// ended.
    fn rebalances(&self) -> Option<i32> {
        let (first, last) = (self.generations.front()?, self.generations.back()?);
        let has_settled = self.generations.iter().nth_back(1) == Some(last);
        Some(last.saturating_sub(*first)).filter(|count| *count >= MANY_REBALANCES && !has_settled)
    }
}

/// The history of a node.
#[derive(Debug, Default)]
pub struct History {
    figures: Mutex<BTreeMap<NodeFigure, Trend>>,
    groups: Mutex<BTreeMap<String, GroupHistory>>,
    /// The partitions whose readers wait for a transaction.
    held_readers: HeldReaders,
    /// What the node knows of the others.
    pub nodes: Arc<KnownNodes>,
    /// The migrations that pages have started.
    pub migrations: Arc<Migrations>,
}

impl History {
    /// The samples of a figure, the oldest first.
    pub fn of(&self, figure: NodeFigure) -> Vec<f64> {
        self.figures.lock().get(&figure).map(Trend::samples).unwrap_or_default()
    }

    /// How far a group was behind, in records, the oldest sample first.
    pub fn of_group(&self, group: &str) -> Vec<f64> {
        self.groups.lock().get(group).map(|one| one.behind.samples()).unwrap_or_default()
    }

    /// The figures that are far from what they usually are.
    pub fn unusual(&self) -> Vec<(NodeFigure, Unusual)> {
        let figures = self.figures.lock();
        let unusual = figures
            .iter()
            .filter_map(|(figure, trend)| Some((*figure, trend.unusual(figure.tolerance())?)));
        unusual.collect()
    }

    /// The groups that are further behind than usually.
    pub fn unusual_groups(&self) -> Vec<(String, Unusual)> {
        let groups = self.groups.lock();
        let unusual = groups.iter().filter_map(|(group, history)| {
            let found = history.behind.unusual(100.0).filter(|found| found.now > found.usual);
            Some((group.clone(), found?))
        });
        unusual.collect()
    }

    /// What the node has noticed about itself.
    fn noticed(&self, broker: &Broker) -> NodeObservations {
        let groups = self.groups.lock();
        let often =
            |(group, one): (&String, &GroupHistory)| Some((group.clone(), one.rebalances()?));
        let held = self.held_readers.long(Instant::now()).into_iter();
        NodeObservations {
            restless_groups: groups.iter().filter_map(often).collect(),
            held_readers: held.map(|(partition, wait)| (partition, wait.as_secs())).collect(),
            held_letters: broker.share_partitions.held_letters(),
            slow_followers: broker.replicas.slow_followers(),
            certificates: ending_certificates(&broker.config, SystemTime::now()),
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
            (NodeFigure::RecordsWritten, Some(rate(now.records, before.records))),
            (NodeFigure::BytesWritten, Some(rate(now.bytes_written, before.bytes_written))),
            (NodeFigure::BytesRead, Some(rate(now.bytes_read, before.bytes_read))),
            (NodeFigure::WriteTime, (writes > 0).then(|| write_ms / writes as f64)),
            (NodeFigure::FailedRequests, Some(rate(now.failures, before.failures))),
            (NodeFigure::Connections, Some(broker.metrics.connections() as f64)),
            (NodeFigure::MissingReplicas, Some(missing as f64)),
            (NodeFigure::LoggedProblems, Some(rate(now.problems, before.problems) * 60.0)),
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

/// The usual size of a record in the log, from one of the topic's partitions here.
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

/// Takes samples until the runtime ends.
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
        if sample.is_multiple_of(SAMPLES_PER_GROUPS) && !broker.groups.loaded().is_empty() {
            history.add_groups(&broker).await;
        }
        broker.metrics.observed.notice(history.noticed(&broker));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A group whose members crash again and again would look as one that works.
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
