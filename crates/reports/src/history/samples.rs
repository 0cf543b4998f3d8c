//! One broker's samples, and the queries that return them.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::metric::Metric;
use crate::status::{StatusKind, StatusQuery, json_report};

/// Values that a broker has sampled at a regular interval.
///
/// They carry an age instead of timestamps, so that brokers' clocks need not agree.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Samples {
    pub(super) interval_ms: u64,
    /// The age of the latest sample.
    pub(super) age_ms: u64,
    /// The values by metric name, oldest first.
    columns: BTreeMap<String, Vec<Option<f64>>>,
    /// The topics that a group's lag adds up. It is only for callers who may describe them all.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub topics: Vec<String>,
}

impl Samples {
    /// Creates samples without values. `age` is the time since the latest sample.
    pub fn new(interval: Duration, age: Duration) -> Self {
        let (interval_ms, age_ms) = (interval.as_millis() as u64, age.as_millis() as u64);
        Self { interval_ms, age_ms, columns: BTreeMap::new(), topics: Vec::new() }
    }

    /// Sets the values of a metric, oldest first. NaN stands for an unknown value.
    pub fn insert(&mut self, metric: Metric, values: impl IntoIterator<Item = f64>) {
        let values = values.into_iter().map(|value| value.is_finite().then(|| round(value)));
        self.columns.insert(metric.name().to_owned(), values.collect());
    }

    /// Returns the values of a metric, oldest first.
    pub fn values(&self, metric: Metric) -> &[Option<f64>] {
        self.columns.get(metric.name()).map_or(&[], Vec::as_slice)
    }

    /// Returns the value that was sampled this many intervals before the latest one.
    pub(super) fn before_latest(&self, metric: Metric, intervals: usize) -> Option<f64> {
        *self.values(metric).iter().nth_back(intervals)?
    }
}

/// Rounds to three decimals, which keeps the JSON short.
pub(super) fn round(value: f64) -> f64 {
    (value * 1000.0).round() / 1000.0
}

/// Requests a broker's samples of [`Metric::OF_NODE`].
#[derive(Clone, Copy, Debug)]
pub struct NodeHistoryQuery;

impl StatusQuery for NodeHistoryQuery {
    const KIND: StatusKind = StatusKind::NodeHistory;
    json_report!(Samples);
}

/// Requests a broker's samples of [`Metric::OF_TOPIC`] for the named topic.
#[derive(Clone, Copy, Debug)]
pub struct TopicHistoryQuery<'a>(pub &'a str);

impl StatusQuery for TopicHistoryQuery<'_> {
    const KIND: StatusKind = StatusKind::TopicHistory;
    json_report!(Samples);

    fn name(&self) -> &str {
        self.0
    }
}

/// Requests a coordinator's samples of [`Metric::Lag`] for the named group.
#[derive(Clone, Copy, Debug)]
pub struct GroupHistoryQuery<'a>(pub &'a str);

impl StatusQuery for GroupHistoryQuery<'_> {
    const KIND: StatusKind = StatusKind::GroupHistory;
    json_report!(Samples);

    fn name(&self) -> &str {
        self.0
    }
}
