//! Turns the cluster's time series into charts and headline numbers.

use std::time::Duration;

use maud::{Html, html};
use milena_protocol::ids::NodeId;
use milena_reports::format::node_ids::join_ids;
use milena_reports::history::{Metric, TimeSeries};

use super::ui::format::{NONE, byte_rate, decimal};
use super::ui::{Chart, Stat, Unit};

/// How long a page waits for the samples of other brokers.
pub const SERIES_TIMEOUT: Duration = Duration::from_millis(150);

pub fn latest(series: &TimeSeries, metric: Metric) -> Option<f64> {
    series.points(metric).last().map(|(_, value)| *value).filter(|value| value.is_finite())
}

/// Returns the latest throughput in bytes, with that in records as a note.
pub fn throughput_stat(
    label: &'static str,
    series: &TimeSeries,
    (bytes, records): (Metric, Metric),
) -> Stat {
    let note = latest(series, records).map(|rate| format!("{} records/s", decimal(rate)));
    Stat::new(label, latest(series, bytes).map_or_else(|| NONE.to_owned(), byte_rate))
        .note(note.unwrap_or_default())
}

/// Renders a chart with a line for each of the named metrics.
pub fn chart(title: &str, unit: Unit, series: &TimeSeries, lines: &[(&str, Metric)]) -> Html {
    let add =
        |chart: Chart, (name, metric): &(&str, Metric)| chart.series(name, series.points(*metric));
    lines.iter().fold(Chart::new(title, unit), add).render()
}

/// Renders the bytes produced and consumed per second.
pub fn throughput_chart(series: &TimeSeries) -> Html {
    let lines = [("Produced", Metric::BytesIn), ("Consumed", Metric::BytesOut)];
    chart("Throughput", Unit::BytesPerSecond, series, &lines)
}

pub fn latency_chart(series: &TimeSeries) -> Html {
    let lines = [("Mean", Metric::ProduceLatency), ("p99", Metric::ProduceLatencyP99)];
    chart("Produce latency", Unit::Millis, series, &lines)
}

pub fn requests_chart(series: &TimeSeries) -> Html {
    let lines = [("All", Metric::Requests), ("Failed", Metric::Errors)];
    chart("Requests", Unit::PerSecond, series, &lines)
}

pub fn missing_note(series: &TimeSeries) -> Html {
    let missing: Vec<NodeId> = series.missing_broker_ids.iter().copied().map(NodeId).collect();
    html! {
        @if !missing.is_empty() {
            p.error.warning {
                "The charts lack the samples of node " (join_ids(&missing))
                ", which is down, slow to respond, or runs Apache Kafka."
            }
        }
    }
}
