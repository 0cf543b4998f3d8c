//! Builds the metrics of an OTLP message, in its JSON mapping.

use std::borrow::Cow;

use milena_protocol::ids::Timestamp;
use prometheus_client::metrics::MetricType;
use serde_json::{Value, json};

use crate::telemetry::otlp::attribute::attribute;

/// The aggregation temporality of sums that accumulate from the start of the process.
const CUMULATIVE: i32 = 2;

/// The metrics so far. Data points go to the family that was started last.
#[derive(Debug)]
pub struct OtlpMetrics {
    families: Vec<OtlpFamily>,
    started_ns: String,
    now_ns: String,
}

#[derive(Debug)]
struct OtlpFamily {
    name: String,
    kind: MetricType,
    points: Vec<Value>,
}

impl OtlpMetrics {
    pub(super) fn new(started_at_unix_seconds: f64, now: Timestamp) -> Self {
        Self {
            families: Vec::new(),
            started_ns: format!("{:.0}", started_at_unix_seconds * 1e9),
            now_ns: (i128::from(now.0) * 1_000_000).to_string(),
        }
    }

    pub(super) fn start_family(&mut self, name: &str, kind: MetricType) {
        // The names are those of Prometheus' text format.
        let suffix = if matches!(kind, MetricType::Counter) { "_total" } else { "" };
        let name = format!("{name}{suffix}");
        self.families.push(OtlpFamily { name, kind, points: Vec::new() });
    }

    /// Adds a value of a gauge or a counter, unless it is unknown: JSON cannot represent NaN.
    pub(super) fn add_number(&mut self, labels: &[(&str, Cow<'_, str>)], value: f64) {
        if value.is_finite() {
            self.add_point(labels, json!({ "asDouble": value }));
        }
    }

    /// Adds a histogram. Each bucket has its upper bound and its count, which is not cumulative.
    pub(super) fn add_histogram(
        &mut self,
        labels: &[(&str, Cow<'_, str>)],
        sum: f64,
        buckets: &[(f64, u64)],
    ) {
        let counts: Vec<String> = buckets.iter().map(|(_, count)| count.to_string()).collect();
        let bounds: Vec<f64> = buckets.iter().map(|it| it.0).filter(|it| it.is_finite()).collect();
        let count = buckets.iter().map(|(_, count)| count).sum::<u64>().to_string();
        let point =
            json!({ "count": count, "sum": sum, "bucketCounts": counts, "explicitBounds": bounds });
        self.add_point(labels, point);
    }

    fn add_point(&mut self, labels: &[(&str, Cow<'_, str>)], mut point: Value) {
        point["attributes"] = labels.iter().map(|(name, value)| attribute(name, value)).collect();
        point["startTimeUnixNano"] = self.started_ns.as_str().into();
        point["timeUnixNano"] = self.now_ns.as_str().into();
        if let Some(family) = self.families.last_mut() {
            family.points.push(point);
        }
    }

    /// Returns the metrics that have data points.
    pub(super) fn finish(self) -> Vec<Value> {
        let families = self.families.into_iter().filter(|family| !family.points.is_empty());
        let metrics = families.map(|OtlpFamily { name, kind, points }| {
            let (key, mut data) = match kind {
                MetricType::Counter => {
                    ("sum", json!({ "aggregationTemporality": CUMULATIVE, "isMonotonic": true }))
                }
                MetricType::Histogram => {
                    ("histogram", json!({ "aggregationTemporality": CUMULATIVE }))
                }
                _ => ("gauge", json!({})),
            };
            data["dataPoints"] = points.into();
            let mut metric = json!({ "name": name });
            metric[key] = data;
            metric
        });
        metrics.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn families_become_sums_gauges_and_histograms() {
        let mut metrics = OtlpMetrics::new(2.0, Timestamp(3_000));
        metrics.start_family("a", MetricType::Counter);
        metrics.add_number(&[("t", "x\"y".into())], 3.0);
        metrics.start_family("unknown", MetricType::Gauge);
        metrics.add_number(&[], f64::NAN);
        metrics.start_family("b", MetricType::Gauge);
        metrics.add_number(&[], 1.5);
        metrics.start_family("c", MetricType::Histogram);
        metrics.add_histogram(&[], 2.5, &[(0.1, 3), (1.0, 4), (f64::INFINITY, 2)]);
        let metrics = metrics.finish();
        assert_eq!(metrics.iter().map(|it| &it["name"]).collect::<Vec<_>>(), ["a_total", "b", "c"]);
        let expected = json!({
            "attributes": [attribute("t", "x\"y")], "asDouble": 3.0,
            "startTimeUnixNano": "2000000000", "timeUnixNano": "3000000000",
        });
        assert_eq!(metrics[0]["sum"]["dataPoints"], json!([expected]));
        assert_eq!(metrics[1]["gauge"]["dataPoints"][0]["asDouble"], 1.5);
        let histogram = &metrics[2]["histogram"]["dataPoints"][0];
        assert_eq!((&histogram["count"], &histogram["sum"]), (&json!("9"), &json!(2.5)));
        assert_eq!(histogram["bucketCounts"], json!(["3", "4", "2"]));
        assert_eq!(histogram["explicitBounds"], json!([0.1, 1.0]));
    }
}
