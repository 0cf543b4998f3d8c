//! Per-topic throughput on this node, with a history of the last few minutes.
//!
//! The rates come from the counters that each request updates anyway. They are sampled every few
//! seconds, so they add no per-record cost.

use std::collections::{BTreeMap, VecDeque};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// The samples of a topic that are kept.
const SAMPLES: usize = 60;
/// The maximum number of topics with a history. Others have only a rate.
const MAX_HISTORIES: usize = 1_000;
/// The maximum number of topics in the list for other nodes.
const MAX_LISTED: usize = 2_000;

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
    #[must_use]
    pub fn is_idle(&self) -> bool {
        *self == Self::default()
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

/// A topic that has had traffic.
#[derive(Debug, Default)]
struct TopicSeries {
    last: TopicTotals,
    rate: TopicRate,
    /// The last samples, the oldest first; none if nothing happened in their time.
    samples: VecDeque<TopicRate>,
    /// The last sampling round that included this topic.
    look: u64,
}

impl TopicSeries {
    /// Keeps the rate, if the topic has a history or `may_begin` one.
    fn keep(&mut self, may_begin: bool) {
        if self.samples.is_empty() && (!may_begin || self.rate.is_idle()) {
            return;
        }
        if self.samples.len() == SAMPLES {
            self.samples.pop_front();
        }
        self.samples.push_back(self.rate);
        if self.samples.iter().all(TopicRate::is_idle) {
            self.samples = VecDeque::new();
        }
    }
}

/// The rates of all topics with traffic.
#[derive(Debug, Default)]
pub struct TopicRates(Mutex<RateTable>);

#[derive(Debug, Default)]
struct RateTable {
    topics: BTreeMap<Box<str>, TopicSeries>,
    look: u64,
}

impl TopicRates {
    /// Samples the counters of all topics, `seconds` after the previous sample or startup.
    /// `record_bytes` gives the typical size of a topic's records in the log.
    pub fn look(
        &self,
        topics: &[(String, TopicTotals)],
        seconds: f64,
        record_bytes: impl Fn(&str) -> Option<f64>,
    ) {
        let mut table = self.0.lock();
        let RateTable { topics: known, look } = &mut *table;
        *look += 1;
        let mut histories = known.values().filter(|one| !one.samples.is_empty()).count();
        for (topic, now) in topics {
            if !known.contains_key(topic.as_str()) {
                known.insert(topic.as_str().into(), TopicSeries::default());
            }
            let Some(series) = known.get_mut(topic.as_str()) else { continue };
            let mut rates = [0.0; 3];
            for (rate, (now, last)) in rates.iter_mut().zip(now.iter().zip(series.last)) {
                *rate = now.saturating_sub(last) as f64 / seconds;
            }
            let [records_in, bytes_in, bytes_out] = rates;
            let size = if bytes_out > 0.0 { record_bytes(topic) } else { None };
            let records_out = size.filter(|size| *size > 0.0).map_or(0.0, |size| bytes_out / size);
            let rates = [records_in, bytes_in, records_out, bytes_out].map(|rate| rate as f32);
            (series.rate, series.last, series.look) = (rates.into(), *now, *look);
            let had_history = !series.samples.is_empty();
            series.keep(histories < MAX_HISTORIES);
            histories += usize::from(!had_history && !series.samples.is_empty());
        }
        // Deleted topics have no counters any more.
        known.retain(|_, series| series.look == *look);
    }

    /// The rates of the topics with traffic, without those beyond the busiest.
    #[must_use]
    pub fn busiest(&self) -> BTreeMap<String, TopicRate> {
        let table = self.0.lock();
        let busy = table.topics.iter().filter(|(_, series)| !series.rate.is_idle());
        let mut busy: Vec<_> = busy.map(|(topic, series)| (topic, series.rate)).collect();
        busy.sort_by(|(_, a), (_, b)| b.bytes().total_cmp(&a.bytes()));
        let listed = busy.into_iter().take(MAX_LISTED);
        listed.map(|(topic, rate)| (topic.to_string(), rate)).collect()
    }

    /// The last samples of a topic, the oldest first. Empty if nothing was written or read.
    #[must_use]
    pub fn history(&self, topic: &str) -> Vec<TopicRate> {
        let table = self.0.lock();
        let series = table.topics.get(topic);
        series.map(|series| series.samples.iter().copied().collect()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::metrics::Metrics;

    #[test]
    fn rates_follow_the_counters() {
        let (metrics, rates) = (Metrics::new(), TopicRates::default());
        metrics.produced("orders", 100, 5_000);
        metrics.fetched("orders", 2_000);
        metrics.produced("old", 1, 10);
        rates.look(&metrics.topic_totals(), 10.0, |_| Some(20.0));
        let expected = TopicRate::from([10.0, 500.0, 10.0, 200.0]);
        assert_eq!(rates.busiest()["orders"], expected);
        metrics.forget_topic("old");
        rates.look(&metrics.topic_totals(), 10.0, |_| Some(20.0));
        assert_eq!(rates.busiest(), BTreeMap::new());
        assert_eq!(rates.history("orders"), [expected, TopicRate::default()]);
        assert_eq!(rates.history("old"), []);
        (0..SAMPLES).for_each(|_| rates.look(&metrics.topic_totals(), 10.0, |_| Some(20.0)));
        assert_eq!(rates.history("orders"), [], "a quiet topic needs no memory");
    }

    /// Many busy topics must not exhaust memory with their histories.
    #[test]
    fn histories_are_capped() {
        let (metrics, rates) = (Metrics::new(), TopicRates::default());
        for index in 0..MAX_HISTORIES + 5 {
            metrics.produced(&format!("topic-{index}"), 1, 10);
        }
        rates.look(&metrics.topic_totals(), 10.0, |_| Some(20.0));
        let known: Vec<String> = rates.busiest().into_keys().collect();
        assert_eq!(known.len(), MAX_HISTORIES + 5);
        let with_history = known.iter().filter(|topic| !rates.history(topic).is_empty());
        assert_eq!(with_history.count(), MAX_HISTORIES);
    }
}
