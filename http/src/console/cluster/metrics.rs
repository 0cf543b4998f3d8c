//! Charts of the last hour, for the whole cluster or broker by broker.

use futures_util::future::join_all;
use maud::{Html, html};
use milena_broker::access::RequestedApi;
use milena_protocol::ids::NodeId;
use milena_reports::history::{Metric, TimeSeries};

use super::header::{METRICS, cluster_page};
use crate::console::series::{
    SERIES_TIMEOUT, chart, latency_chart, missing_note, requests_chart, throughput_chart,
};
use crate::console::ui::{Chart, PageResult, TableQuery, Unit, grid, segments};
use crate::context::permissions::DESCRIBE_CLUSTER;
use crate::context::request_context::HttpRequestContext;

/// The maximum number of brokers in a chart, which is the number of colours.
const MAX_LINES: usize = 8;

/// The charts that compare brokers.
const BY_BROKER: [(&str, Unit, Metric); 8] = [
    ("Produced", Unit::BytesPerSecond, Metric::BytesIn),
    ("Consumed", Unit::BytesPerSecond, Metric::BytesOut),
    ("Mean produce latency", Unit::Millis, Metric::ProduceLatency),
    ("p99 produce latency", Unit::Millis, Metric::ProduceLatencyP99),
    ("Requests", Unit::PerSecond, Metric::Requests),
    ("Failed requests", Unit::PerSecond, Metric::Errors),
    ("Connections", Unit::Count, Metric::Connections),
    ("Under-replicated partitions", Unit::Count, Metric::UnderReplicatedPartitions),
];

pub async fn show(context: HttpRequestContext, query: TableQuery) -> PageResult {
    context.check(RequestedApi::Http(METRICS), DESCRIBE_CLUSTER)?;
    let (view, charts) = match query.text("view") {
        "brokers" => ("brokers", by_broker(&context).await),
        _ => ("", totals(&context.cluster_series(SERIES_TIMEOUT).await)),
    };
    let content = html! {
        div.heading {
            (segments(&query, "view", &[("", "Whole cluster"), ("brokers", "By broker")], view))
            span.quiet { "Up to one hour, in your local time" }
        }
        (charts)
    };
    Ok(cluster_page(METRICS).live().render(&context, &content))
}

/// Renders the charts of the cluster or of one broker.
pub fn totals(series: &TimeSeries) -> Html {
    let count =
        |title: &str, name: &str, metric| chart(title, Unit::Count, series, &[(name, metric)]);
    html! {
        (missing_note(series))
        (grid(&html! {
            (throughput_chart(series))
            (chart("Records", Unit::PerSecond, series, &[("Produced", Metric::RecordsIn)]))
            (latency_chart(series))
            (requests_chart(series))
            (count("Connections", "Open", Metric::Connections))
            (count("Under-replicated partitions", "Now", Metric::UnderReplicatedPartitions))
            (count("Warnings and errors in the log", "Per minute", Metric::LoggedProblems))
        }))
    }
}

async fn by_broker(context: &HttpRequestContext) -> Html {
    let brokers: Vec<NodeId> = context.broker.metadata.image().brokers().map(|it| it.id).collect();
    let requests = brokers.iter().map(|broker| context.broker_series(*broker, SERIES_TIMEOUT));
    let histories = join_all(requests).await;
    let missing = histories.iter().flat_map(|series| series.missing_broker_ids.iter().copied());
    let missing = TimeSeries { missing_broker_ids: missing.collect(), ..TimeSeries::default() };
    html! {
        (missing_note(&missing))
        @if brokers.len() > MAX_LINES {
            p.quiet { "Each chart shows the " (MAX_LINES) " brokers with the highest peaks." }
        }
        (grid(&html! {
            @for (title, unit, metric) in BY_BROKER {
                (compare(Chart::new(title, unit), metric, &brokers, &histories))
            }
        }))
    }
}

fn compare(chart: Chart, metric: Metric, brokers: &[NodeId], histories: &[TimeSeries]) -> Html {
    let peak = |points: &[(i64, f64)]| points.iter().map(|(_, value)| *value).fold(0.0, f64::max);
    let mut lines: Vec<_> =
        brokers.iter().zip(histories.iter().map(|it| it.points(metric))).collect();
    lines.sort_by(|(_, left), (_, right)| peak(right).total_cmp(&peak(left)));
    lines.truncate(MAX_LINES);
    lines.sort_by_key(|(key, _)| *key);
    // Brokers sample at different moments. Sharing the time axis shows all values in one tooltip.
    let longest = histories.iter().map(|series| &series.timestamps_ms).max_by_key(|it| it.len());
    let times = longest.map_or(&[][..], Vec::as_slice);
    let add = |chart: Chart, (broker, points): (&NodeId, Vec<(i64, f64)>)| {
        let aligned = times[times.len() - points.len()..].iter().zip(points);
        chart
            .series(&format!("Node {broker}"), aligned.map(|(time, (_, it))| (*time, it)).collect())
    };
    lines.into_iter().fold(chart, add).render()
}
