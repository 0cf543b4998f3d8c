//! Sends the metrics of `/metrics` to an OpenTelemetry collector at a regular interval.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use milena_broker::api::Broker;
use milena_broker::monitoring::{ExpositionFormat, NodeState, attribute};
use milena_broker::os::blocking;
use serde_json::{Value, json};
use tokio::time::MissedTickBehavior;

use crate::monitoring::node_state;

/// The aggregation temporality of sums that accumulate from the start of the process.
const CUMULATIVE: i32 = 2;

/// Exports the metrics until the runtime shuts down, if a collector is configured.
pub async fn export(broker: Arc<Broker>) {
    let settings = &broker.config.otlp;
    let Some(exporter) = &settings.metrics else { return };
    let mut interval = tokio::time::interval(settings.metric_interval);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        interval.tick().await;
        // Client metrics are forwarded separately, as the clients send them.
        let state = NodeState { client_series: 0, ..node_state::of_node(&broker, None).await };
        let metrics = broker.metrics.clone();
        let resource = settings.resource(&broker.cluster_id, broker.node_id.0);
        let request = blocking::spawn(move || {
            message(&metrics.encode(state, ExpositionFormat::Text), &resource)
        });
        if let Ok(request) = request.await {
            exporter.export(request).await;
        }
    }
}

/// Converts a page in the Prometheus text format to an OTLP message.
fn message(page: &str, resource: &Value) -> Value {
    let started = page.lines().find_map(|line| line.strip_prefix("process_start_time_seconds "));
    let started = started.and_then(|seconds| seconds.parse::<f64>().ok()).unwrap_or(0.0);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let times = (format!("{:.0}", started * 1e9), now.as_nanos().to_string());
    let mut metrics: Vec<Value> = Vec::new();
    let mut family = MetricFamily::default();
    for line in page.lines() {
        if let Some(declared) = line.strip_prefix("# TYPE ") {
            let (name, kind) = declared.split_once(' ').unwrap_or((declared, ""));
            let next = MetricFamily { name, kind, ..MetricFamily::default() };
            metrics.extend(std::mem::replace(&mut family, next).into_message(&times));
        } else if !line.starts_with('#')
            && let Some((series, value)) = line.rsplit_once(' ')
            && let Some(value) = value.parse().ok().filter(|value: &f64| value.is_finite())
        {
            // An unknown value (NaN) cannot be represented in JSON.
            family.add(series, value);
        }
    }
    metrics.extend(family.into_message(&times));
    json!({ "resourceMetrics": [{
        "resource": resource,
        "scopeMetrics": [{ "scope": { "name": "milena" }, "metrics": metrics }],
    }] })
}

/// All series of one metric name.
#[derive(Default)]
struct MetricFamily<'a> {
    name: &'a str,
    kind: &'a str,
    series: Vec<Series>,
}

/// A series: its value, or its buckets if it is a histogram.
#[derive(Default)]
struct Series {
    labels: Vec<(String, String)>,
    /// The value, or the sum of a histogram.
    value: f64,
    /// The upper bound of each bucket, and the number of values up to it.
    buckets: Vec<(f64, u64)>,
}

impl<'a> MetricFamily<'a> {
    fn add(&mut self, series: &'a str, value: f64) {
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        let mut labels = read_labels(labels.trim_end_matches('}'));
        if self.kind != "histogram" {
            self.series.push(Series { labels, value, buckets: Vec::new() });
            return;
        }
        let bound = labels.iter().position(|(name, _)| name == "le");
        let bound = bound.and_then(|at| labels.remove(at).1.parse::<f64>().ok());
        if self.series.last().is_none_or(|last| last.labels != labels) {
            self.series.push(Series { labels, ..Series::default() });
        }
        let Some(series) = self.series.last_mut() else { return };
        match (bound, name.ends_with("_sum")) {
            (Some(bound), _) => series.buckets.push((bound, value as u64)),
            (None, true) => series.value = value,
            // The count is that of the last bucket.
            (None, false) => {}
        }
    }

    /// Converts the family to OTLP; `None` if it has no series.
    fn into_message(self, (started, now): &(String, String)) -> Option<Value> {
        let Self { name, kind, series } = self;
        if series.is_empty() {
            return None;
        }
        let points = series.into_iter().map(|series| {
            let labels = series.labels.iter().map(|(name, value)| attribute(name, value));
            let mut point = json!({
                "attributes": labels.collect::<Vec<_>>(),
                "startTimeUnixNano": started,
                "timeUnixNano": now,
            });
            if kind == "histogram" {
                series.fill(&mut point);
            } else {
                point["asDouble"] = json!(series.value);
            }
            point
        });
        let points: Vec<Value> = points.collect();
        Some(match kind {
            "counter" => json!({ "name": name, "sum": {
                "dataPoints": points, "aggregationTemporality": CUMULATIVE, "isMonotonic": true,
            } }),
            "histogram" => json!({ "name": name, "histogram": {
                "dataPoints": points, "aggregationTemporality": CUMULATIVE,
            } }),
            _ => json!({ "name": name, "gauge": { "dataPoints": points } }),
        })
    }
}

impl Series {
    /// Writes a histogram into its data point. Prometheus buckets are cumulative; OTLP buckets are
    /// not, and the last one has no bound.
    fn fill(&self, point: &mut Value) {
        let below = std::iter::once(0).chain(self.buckets.iter().map(|(_, count)| *count));
        let counts = self.buckets.iter().zip(below);
        let counts = counts.map(|((_, count), below)| count.saturating_sub(below).to_string());
        let bounds = self.buckets.iter().map(|(bound, _)| *bound).filter(|bound| bound.is_finite());
        point["count"] = json!(self.buckets.last().map_or(0, |(_, count)| *count).to_string());
        point["sum"] = json!(self.value);
        point["bucketCounts"] = counts.collect();
        point["explicitBounds"] = bounds.collect();
    }
}

/// Parses the labels of a series: `a="x",b="y"`, with the escapes `\"`, `\\` and `
/// `.
fn read_labels(labels: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    let mut rest = labels;
    while let Some((name, after)) = rest.split_once("=\"") {
        let mut value = String::new();
        let mut signs = after.char_indices();
        let mut end = after.len();
        while let Some((at, sign)) = signs.next() {
            match sign {
                '"' => {
                    end = at + 1;
                    break;
                }
                '\\' => match signs.next() {
                    Some((_, 'n')) => value.push('\n'),
                    Some((_, escaped)) => value.push(escaped),
                    None => {}
                },
                sign => value.push(sign),
            }
        }
        found.push((name.trim_start_matches(',').to_owned(), value));
        rest = after.get(end..).unwrap_or_default();
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The message must be valid OTLP and carry the same values that Prometheus sees.
    #[test]
    fn a_page_becomes_a_message() {
        let page = "# HELP a x\n# TYPE a counter\na_total{t=\"x\\\"y\",p=\"0\"} 3\na_total 4\n\
                    # TYPE b gauge\nb 1.5\n# TYPE c histogram\nc_sum{r=\"A\"} 2.5\n\
                    c_count{r=\"A\"} 9\nc_bucket{le=\"0.1\",r=\"A\"} 3\n\
                    c_bucket{le=\"1.0\",r=\"A\"} 7\nc_bucket{le=\"+Inf\",r=\"A\"} 9\n\
                    c_sum{r=\"B\"} 0\nc_count{r=\"B\"} 0\nc_bucket{le=\"+Inf\",r=\"B\"} 0\n\
                    # TYPE e gauge\ne NaN\n# TYPE d gauge\nprocess_start_time_seconds 2\n";
        let message = message(page, &json!({}));
        let metrics = &message["resourceMetrics"][0]["scopeMetrics"][0]["metrics"];
        let names: Vec<_> = metrics.as_array().unwrap().iter().map(|one| &one["name"]).collect();
        assert_eq!(names, ["a", "b", "c", "d"]);
        let first = &metrics[0]["sum"]["dataPoints"][0];
        assert_eq!(first["asDouble"], 3.0);
        assert_eq!(first["startTimeUnixNano"], "2000000000");
        assert_eq!(first["attributes"][0]["value"]["stringValue"], "x\"y");
        assert_eq!(first["attributes"][1]["key"], "p");
        let histograms = &metrics[2]["histogram"]["dataPoints"];
        assert_eq!(histograms.as_array().unwrap().len(), 2);
        assert_eq!(histograms[0]["attributes"], json!([attribute("r", "A")]));
        assert_eq!(histograms[0]["count"], "9");
        assert_eq!(histograms[0]["sum"], 2.5);
        assert_eq!(histograms[0]["bucketCounts"], json!(["3", "4", "2"]));
        assert_eq!(histograms[0]["explicitBounds"], json!([0.1, 1.0]));
    }
}
