//! Where collectors write their metrics: to Prometheus' text encoder, or to an OTLP message.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

use super::otlp::OtlpMetrics;
use crate::telemetry::metrics::{ApiCounts, DURATION_BOUNDS_US, MonotonicCounter};

/// A feature with metrics of its own.
pub trait FeatureMetrics: Send + Sync {
    /// Writes them, on a blocking thread. A series about a topic, a group or a transactional id
    /// must name it in a label that `Authorizer::sees_label` knows.
    fn write(&self, page: &mut MetricsPage<'_>) -> fmt::Result;
}

/// The labels of a series.
pub trait Labels {
    fn pairs(&self) -> Vec<(&str, Cow<'_, str>)>;
}

impl<V: AsRef<str>, const N: usize> Labels for [(&str, V); N] {
    fn pairs(&self) -> Vec<(&str, Cow<'_, str>)> {
        self.iter().map(|(name, value)| (*name, value.as_ref().into())).collect()
    }
}

impl Labels for Vec<(&str, &str)> {
    fn pairs(&self) -> Vec<(&str, Cow<'_, str>)> {
        self.iter().map(|(name, value)| (*name, (*value).into())).collect()
    }
}

/// A series without labels.
pub const NO_LABELS: &[(&str, &str); 0] = &[];

/// The value of a series. Integers stay exact in the text format.
#[derive(Clone, Copy, Debug)]
pub enum Number {
    Signed(i64),
    Unsigned(u64),
    Float(f64),
}

impl From<i64> for Number {
    fn from(value: i64) -> Self {
        Self::Signed(value)
    }
}

impl From<i32> for Number {
    fn from(value: i32) -> Self {
        Self::Signed(value.into())
    }
}

impl From<u64> for Number {
    fn from(value: u64) -> Self {
        Self::Unsigned(value)
    }
}

impl From<usize> for Number {
    fn from(value: usize) -> Self {
        Self::Unsigned(value as u64)
    }
}

impl From<f64> for Number {
    fn from(value: f64) -> Self {
        Self::Float(value)
    }
}

/// Whether the caller may see a series with this label, given as a name and a value.
pub type LabelFilter = Arc<dyn Fn(&str, &str) -> bool + Send + Sync>;

/// Decides which series are rendered, and counts the others.
pub struct SeriesFilter {
    /// `None` if everything is visible.
    is_visible: Option<LabelFilter>,
    hidden: usize,
}

impl SeriesFilter {
    fn admit(&mut self, labels: &[(&str, Cow<'_, str>)]) -> bool {
        let Some(is_visible) = &self.is_visible else { return true };
        let is_admitted = labels.iter().all(|(name, value)| is_visible(name, value));
        self.hidden += usize::from(!is_admitted);
        is_admitted
    }
}

/// The page while it is written. Every series of a text page passes its filter, including those
/// that clients report.
pub enum MetricsPage<'a> {
    Text(DescriptorEncoder<'a>, SeriesFilter),
    Otlp(&'a mut OtlpMetrics),
}

/// The series of one metric name while they are written.
pub enum Family<'a> {
    Text { encoder: MetricEncoder<'a>, is_counter: bool, filter: &'a mut SeriesFilter },
    Otlp(&'a mut OtlpMetrics),
}

impl<'a> MetricsPage<'a> {
    pub(super) fn text(encoder: DescriptorEncoder<'a>, is_visible: Option<LabelFilter>) -> Self {
        Self::Text(encoder, SeriesFilter { is_visible, hidden: 0 })
    }

    /// Ends the page with the number of hidden series, if there are any.
    pub(super) fn finish(mut self) -> fmt::Result {
        let Self::Text(_, SeriesFilter { hidden: hidden @ 1.., .. }) = self else { return Ok(()) };
        let help = "Series about resources that the caller may not describe";
        self.gauge("milena_hidden_series", help, hidden)
    }

    /// Starts the series of one metric name.
    pub fn family<'s>(
        &'s mut self,
        name: &'s str,
        help: &str,
        kind: MetricType,
    ) -> Result<Family<'s>, fmt::Error> {
        Ok(match self {
            Self::Text(page, filter) => Family::Text {
                filter,
                is_counter: matches!(kind, MetricType::Counter),
                encoder: page.encode_descriptor(name, help, None, kind)?,
            },
            Self::Otlp(metrics) => {
                metrics.start_family(name, kind);
                Family::Otlp(metrics)
            }
        })
    }

    /// Writes a family of gauges.
    pub fn rows(
        &mut self,
        name: &str,
        help: &str,
        rows: impl Iterator<Item = (impl Labels, impl Into<Number>)>,
    ) -> fmt::Result {
        let mut family = self.family(name, help, MetricType::Gauge)?;
        for (labels, value) in rows {
            family.add(&labels, value)?;
        }
        Ok(())
    }

    /// Writes a gauge without labels.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl Into<Number>) -> fmt::Result {
        self.family(name, help, MetricType::Gauge)?.add(NO_LABELS, value)
    }

    /// Writes a counter without labels.
    pub fn counter(&mut self, name: &str, help: &str, value: impl Into<Number>) -> fmt::Result {
        self.family(name, help, MetricType::Counter)?.add(NO_LABELS, value)
    }
}

impl Family<'_> {
    /// Adds a series to a family of gauges or counters.
    pub fn add(&mut self, labels: &dyn Labels, value: impl Into<Number>) -> fmt::Result {
        self.add_number(labels.pairs(), value.into())
    }

    fn admit(&mut self, labels: &[(&str, Cow<'_, str>)]) -> bool {
        match self {
            Self::Text { filter, .. } => filter.admit(labels),
            Self::Otlp(_) => true,
        }
    }

    fn add_number(&mut self, labels: Vec<(&str, Cow<'_, str>)>, value: Number) -> fmt::Result {
        if !self.admit(&labels) {
            return Ok(());
        }
        match self {
            Self::Text { encoder, is_counter, .. } if labels.is_empty() => {
                encode_number(encoder, *is_counter, value)
            }
            Self::Text { encoder, is_counter, .. } => {
                encode_number(&mut encoder.encode_family(&labels)?, *is_counter, value)
            }
            Self::Otlp(metrics) => {
                let value = match value {
                    Number::Signed(value) => value as f64,
                    Number::Unsigned(value) => value as f64,
                    Number::Float(value) => value,
                };
                metrics.add_number(&labels, value);
                Ok(())
            }
        }
    }

    /// Adds the request durations of an API to a family of histograms.
    pub(super) fn add_durations(&mut self, labels: &dyn Labels, counts: &ApiCounts) -> fmt::Result {
        let bounds = DURATION_BOUNDS_US.iter().map(|micros| *micros as f64 / 1e6);
        let durations = counts.durations.iter().map(MonotonicCounter::now);
        let buckets: Vec<(f64, u64)> = bounds.chain([f64::INFINITY]).zip(durations).collect();
        let seconds = counts.duration_us.now() as f64 / 1e6;
        let labels = labels.pairs();
        if !self.admit(&labels) {
            return Ok(());
        }
        match self {
            Self::Text { encoder, .. } => {
                // Requests continue while the buckets are read, so only the sum of the buckets is a
                // consistent count.
                let count = buckets.iter().map(|(_, count)| count).sum();
                let mut series = encoder.encode_family(&labels)?;
                series.encode_histogram::<NoLabelSet>(seconds, count, &buckets, None)
            }
            Self::Otlp(metrics) => {
                metrics.add_histogram(&labels, seconds, &buckets);
                Ok(())
            }
        }
    }
}

fn encode_number(encoder: &mut MetricEncoder<'_>, is_counter: bool, value: Number) -> fmt::Result {
    match (is_counter, value) {
        (false, Number::Signed(value)) => encoder.encode_gauge(&value),
        (false, Number::Unsigned(value)) => encoder.encode_gauge(&value),
        (false, Number::Float(value)) => encoder.encode_gauge(&value),
        (true, Number::Signed(value)) => {
            encoder.encode_counter::<NoLabelSet, _, u64>(&(value.max(0) as u64), None)
        }
        (true, Number::Unsigned(value)) => {
            encoder.encode_counter::<NoLabelSet, _, u64>(&value, None)
        }
        (true, Number::Float(value)) => encoder.encode_counter::<NoLabelSet, _, u64>(&value, None),
    }
}
