//! Per-topic throughput and size on this node, with a history of the last hour.
//!
//! The rates come from the counters that each request updates anyway, so they add no per-record
//! cost. Only topics that change have samples: at most `MAX_HISTORIES`, about 10 MB in all.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use milena_protocol::ids::Uuid;
use milena_reports::history::{Metric, Samples};
use milena_reports::status::{StatusKind, StatusQuery};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::history::{INTERVAL, SPAN};

/// The number of samples kept per topic.
const SAMPLES: usize = (SPAN.as_secs() / INTERVAL.as_secs()) as usize;
/// The maximum number of topics with samples. Others have only their current values.
const MAX_HISTORIES: usize = 1_000;
/// The maximum number of topics in the list for other nodes.
const MAX_LISTED: usize = 2_000;

/// Requests the current rates of a broker's busiest topics.
#[derive(Clone, Copy, Debug)]
pub struct TopicRatesQuery;

impl StatusQuery for TopicRatesQuery {
    const KIND: StatusKind = StatusKind::TopicRates;
    milena_reports::json_report!(BTreeMap<String, TopicRate>);
}

/// Requests the size in bytes of the partitions that a broker leads, by topic.
#[derive(Clone, Copy, Debug)]
pub struct TopicSizesQuery;

impl StatusQuery for TopicSizesQuery {
    const KIND: StatusKind = StatusKind::TopicSizes;
    milena_reports::json_report!(BTreeMap<String, u64>);
}

/// A topic's throughput per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "[f32; 4]", into = "[f32; 4]")]
pub struct TopicRate {
    /// Records produced per second.
    pub records_in: f32,
    /// Bytes produced per second.
    pub bytes_in: f32,
    /// Records consumed per second, estimated from the bytes consumed and the record size in the
    /// log.
    pub records_out: f32,
    /// Bytes consumed per second.
    pub bytes_out: f32,
}

impl From<[f32; 4]> for TopicRate {
    fn from([records_in, bytes_in, records_out, bytes_out]: [f32; 4]) -> Self {
        Self { records_in, bytes_in, records_out, bytes_out }
    }
}

impl From<TopicRate> for [f32; 4] {
    fn from(rate: TopicRate) -> Self {
        // Tenths are enough, and short as text.
        [rate.records_in, rate.bytes_in, rate.records_out, rate.bytes_out]
            .map(|value| (value * 10.0).round() / 10.0)
    }
}

impl TopicRate {
    /// The combined produce and consume throughput, in bytes per second.
    fn bytes(&self) -> f32 {
        self.bytes_in + self.bytes_out
    }

    /// Whether nothing is written or read.
    pub fn is_idle(&self) -> bool {
        *self == Self::default()
    }

    /// Converts consecutive rates, oldest first, of which the last is `age` old.
    fn to_samples(rates: &[Self], age: Duration) -> Samples {
        let mut samples = Samples::new(INTERVAL, age);
        let column = |value: fn(&Self) -> f32| rates.iter().map(value).map(f64::from);
        samples.insert(Metric::RecordsIn, column(|rate| rate.records_in));
        samples.insert(Metric::BytesIn, column(|rate| rate.bytes_in));
        samples.insert(Metric::RecordsOut, column(|rate| rate.records_out));
        samples.insert(Metric::BytesOut, column(|rate| rate.bytes_out));
        samples
    }
}

impl std::ops::AddAssign for TopicRate {
    fn add_assign(&mut self, other: Self) {
        self.records_in += other.records_in;
        self.bytes_in += other.bytes_in;
        self.records_out += other.records_out;
        self.bytes_out += other.bytes_out;
    }
}

/// A topic's totals since startup: records written, bytes written and bytes read.
pub type TopicTotals = [u64; 3];

/// A topic's counters and size at one moment.
#[derive(Clone, Copy, Debug)]
pub struct TopicReading {
    pub topic_id: Uuid,
    pub totals: TopicTotals,
    /// The size of the partitions that this node leads.
    pub size_bytes: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct TopicSample {
    rate: TopicRate,
    size_bytes: f32,
}

#[derive(Debug, Default)]
struct TopicSeries {
    topic_id: Uuid,
    totals: TopicTotals,
    latest: TopicSample,
    /// The samples since the topic began to change, oldest first.
    samples: VecDeque<TopicSample>,
    /// The number of intervals before those in which the topic was idle, and its size then.
    idle_before: usize,
    idle_size_bytes: f32,
}

impl TopicSeries {
    /// Adds a sample. `histories` is the number of topics that have samples.
    fn push(&mut self, sample: TopicSample, histories: &mut usize) {
        self.latest = sample;
        let idle = TopicSample { rate: TopicRate::default(), size_bytes: self.idle_size_bytes };
        if self.samples.is_empty() {
            // A failover changes the size of many idle topics, which must not crowd out busy ones.
            let limit = if sample.rate.is_idle() { MAX_HISTORIES / 2 } else { MAX_HISTORIES };
            if sample == idle || (sample.rate.is_idle() && self.idle_before == 0) {
                self.idle_before = (self.idle_before + 1).min(SAMPLES);
                self.idle_size_bytes = sample.size_bytes;
                return;
            }
            if *histories >= limit {
                (self.idle_before, self.idle_size_bytes) = (0, sample.size_bytes);
                return;
            }
            *histories += 1;
        }
        if self.samples.len() == SAMPLES {
            self.samples.pop_front();
        }
        self.samples.push_back(sample);
        self.idle_before = self.idle_before.min(SAMPLES - self.samples.len());
        let is_steady = sample.rate.is_idle() && self.samples.iter().all(|it| *it == sample);
        if is_steady && self.idle_before == 0 {
            (self.idle_before, self.idle_size_bytes) = (self.samples.len(), sample.size_bytes);
            self.samples = VecDeque::new();
            *histories -= 1;
        }
    }

    /// Returns all known samples, oldest first.
    fn expand(&self) -> Vec<TopicSample> {
        let idle = TopicSample { rate: TopicRate::default(), size_bytes: self.idle_size_bytes };
        let mut all = vec![idle; self.idle_before];
        all.extend(&self.samples);
        if all.is_empty() { vec![self.latest] } else { all }
    }
}

/// The rates and sizes of the topics on this node.
#[derive(Debug, Default)]
pub struct TopicRates(Mutex<RateTable>);

#[derive(Debug, Default)]
struct RateTable {
    topics: BTreeMap<String, TopicSeries>,
    sampled_at: Option<Instant>,
}

impl TopicRates {
    /// Samples all topics, `seconds` after the previous sample or startup, and forgets all others.
    /// `record_bytes` gives the typical size of a topic's records in the log.
    pub fn sample(
        &self,
        readings: BTreeMap<String, TopicReading>,
        seconds: f64,
        record_bytes: impl Fn(&str) -> Option<f64>,
    ) {
        let mut table = self.0.lock();
        table.sampled_at = Some(Instant::now());
        // A topic that was recreated since the last sample starts a new history.
        table.topics.retain(|topic, series| {
            readings.get(topic).is_some_and(|reading| reading.topic_id == series.topic_id)
        });
        let mut histories = table.topics.values().filter(|it| !it.samples.is_empty()).count();
        for (topic, reading) in readings {
            let earlier = table.topics.get(&topic).map(|series| series.totals).unwrap_or_default();
            let [records_in, bytes_in, bytes_out]: [f64; 3] = std::array::from_fn(|index| {
                reading.totals[index].saturating_sub(earlier[index]) as f64 / seconds
            });
            let size = if bytes_out > 0.0 { record_bytes(&topic) } else { None };
            let records_out = size.filter(|size| *size > 0.0).map_or(0.0, |size| bytes_out / size);
            let rate = [records_in, bytes_in, records_out, bytes_out].map(|it| it as f32).into();
            let series = table.topics.entry(topic).or_default();
            (series.topic_id, series.totals) = (reading.topic_id, reading.totals);
            series
                .push(TopicSample { rate, size_bytes: reading.size_bytes as f32 }, &mut histories);
        }
    }

    /// Returns the current rates of the busiest topics that have traffic.
    pub fn busiest(&self) -> BTreeMap<String, TopicRate> {
        let table = self.0.lock();
        let rates = table.topics.iter().map(|(topic, series)| (topic, series.latest.rate));
        let mut busy: Vec<_> = rates.filter(|(_, rate)| !rate.is_idle()).collect();
        busy.sort_by(|(_, a), (_, b)| b.bytes().total_cmp(&a.bytes()));
        busy.into_iter().take(MAX_LISTED).map(|(topic, rate)| (topic.clone(), rate)).collect()
    }

    /// Returns the latest size of each topic that has records in partitions that this node leads.
    pub fn sizes(&self) -> BTreeMap<String, u64> {
        let table = self.0.lock();
        let sizes = table.topics.iter().map(|(topic, it)| (topic, it.latest.size_bytes as u64));
        sizes.filter(|(_, size)| *size > 0).map(|(topic, size)| (topic.clone(), size)).collect()
    }

    /// Returns a topic's rates and size in the last hour.
    pub fn history(&self, topic: &str) -> Samples {
        let table = self.0.lock();
        let all = table.topics.get(topic).map(TopicSeries::expand).unwrap_or_default();
        let rates: Vec<TopicRate> = all.iter().map(|sample| sample.rate).collect();
        let age = table.sampled_at.map(|at| at.elapsed()).unwrap_or_default();
        let mut samples = TopicRate::to_samples(&rates, age);
        samples.insert(Metric::Size, all.iter().map(|sample| f64::from(sample.size_bytes)));
        samples
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(rates: &TopicRates, topics: usize, totals: TopicTotals, size_bytes: u64) {
        let reading = TopicReading { topic_id: Uuid::ZERO, totals, size_bytes };
        let readings = (0..topics).map(|n| (format!("t{n}"), reading));
        rates.sample(readings.collect(), 10.0, |_| Some(20.0));
    }

    fn stored_samples(rates: &TopicRates) -> usize {
        rates.0.lock().topics.values().map(|series| series.samples.len()).sum()
    }

    #[test]
    fn rates_and_sizes_follow_the_readings() {
        let rates = TopicRates::default();
        sample(&rates, 1, [0; 3], 700);
        sample(&rates, 2, [100, 5_000, 2_000], 5_700);
        let expected = TopicRate::from([10.0, 500.0, 10.0, 200.0]);
        assert_eq!(rates.busiest()["t0"], expected);
        sample(&rates, 1, [100, 5_000, 2_000], 5_700);
        assert!(rates.busiest().is_empty());
        let history = rates.history("t0");
        assert_eq!(history.values(Metric::BytesIn), [0.0, 500.0, 0.0].map(Some));
        assert_eq!(history.values(Metric::Size), [700.0, 5_700.0, 5_700.0].map(Some));
        assert!(rates.history("t1").values(Metric::Size).is_empty(), "it was deleted");
    }

    #[test]
    fn a_recreated_topic_does_not_inherit_a_history() {
        let rates = TopicRates::default();
        sample(&rates, 1, [100, 5_000, 0], 5_000);
        let reading = TopicReading { topic_id: Uuid([1; 16]), totals: [1, 50, 0], size_bytes: 50 };
        rates.sample([("t0".to_owned(), reading)].into(), 10.0, |_| None);
        assert_eq!(rates.history("t0").values(Metric::BytesIn), [Some(5.0)]);
    }

    #[test]
    fn an_idle_topic_has_a_history_but_stores_no_samples() {
        let rates = TopicRates::default();
        (0..=SAMPLES).for_each(|_| sample(&rates, 1, [1, 10, 0], 10));
        assert_eq!(stored_samples(&rates), 0);
        assert_eq!(rates.history("t0").values(Metric::Size), [Some(10.0); SAMPLES]);
    }

    #[test]
    fn memory_is_bounded_with_40_000_busy_topics() {
        let rates = TopicRates::default();
        (1..=2).for_each(|round| sample(&rates, 40_000, [round, round * 10, 0], round * 10));
        assert_eq!(stored_samples(&rates), 2 * MAX_HISTORIES);
        assert_eq!(rates.busiest().len(), MAX_LISTED);
        let untracked = rates.history("t9999");
        assert_eq!(untracked.values(Metric::Size), [Some(20.0)], "it has its current values");
    }
}
