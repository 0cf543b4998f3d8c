//! Charts of the last hour.

use std::sync::Arc;

use axum::Extension;
use maud::{Markup, html};
use milena_broker::access::RequestedApi;

use super::header::{METRICS, cluster_page};
use crate::console::ui::{Chart, PageResult, Unit, grid};
use crate::context::permissions::DESCRIBE_CLUSTER;
use crate::context::request_context::HttpRequestContext;
use crate::monitoring::history::{History, NodeMetric};

/// Renders a chart of one of this node's metrics.
pub fn chart(context: &HttpRequestContext, history: &History, metric: NodeMetric) -> Markup {
    let samples = history.of(metric);
    let start = context.broker.clock.now().0 - 10_000 * samples.len() as i64;
    let points = (1..).zip(samples).map(|(step, value)| (start + 10_000 * step, value)).collect();
    let unit = match metric {
        NodeMetric::BytesWritten | NodeMetric::BytesRead => Unit::BytesPerSecond,
        NodeMetric::RecordsWritten | NodeMetric::FailedRequests => Unit::PerSecond,
        NodeMetric::WriteTime => Unit::Millis,
        _ => Unit::Count,
    };
    let node = format!("Node {}", context.broker.node_id);
    Chart::new(metric.name(), unit).series(&node, points).render()
}

/// Shows the charts.
pub async fn show(
    context: HttpRequestContext,
    Extension(history): Extension<Arc<History>>,
) -> PageResult {
    context.check(RequestedApi::Http(METRICS), DESCRIBE_CLUSTER)?;
    let charts = html! { @for metric in NodeMetric::ALL { (chart(&context, &history, metric)) } };
    Ok(cluster_page(METRICS).live().render(&context, &grid(&charts)))
}
