//! Charts of the last hour, for the whole cluster.

use maud::{Markup, html};
use milena_admin::history::{self, Metric, TimeSeries};
use milena_broker::access::RequestedApi;
use milena_protocol::ids::NodeId;

use super::header::{METRICS, cluster_page, unresponsive_alert};
use crate::console::ui::{Chart, PageResult, Unit, grid};
use crate::context::permissions::DESCRIBE_CLUSTER;
use crate::context::request_context::HttpRequestContext;
use crate::context::response_cache::PATIENCE;

/// Renders a chart of one of the cluster's metrics.
pub fn chart(series: &TimeSeries, metric: Metric) -> Markup {
    let unit = match metric.unit() {
        history::Unit::Count | history::Unit::PerMinute => Unit::Count,
        history::Unit::PerSecond => Unit::PerSecond,
        history::Unit::Bytes => Unit::Bytes,
        history::Unit::BytesPerSecond => Unit::BytesPerSecond,
        history::Unit::Milliseconds => Unit::Millis,
    };
    Chart::new(metric.title(), unit).series("Cluster", series.points(metric)).render()
}

/// Shows the charts.
pub async fn show(context: HttpRequestContext) -> PageResult {
    context.check(RequestedApi::Http(METRICS), DESCRIBE_CLUSTER)?;
    let series = context.cluster_series(PATIENCE).await;
    let missing: Vec<NodeId> = series.missing_broker_ids.iter().copied().map(NodeId).collect();
    let content = html! {
        (unresponsive_alert(&missing, "Its traffic is missing from the charts."))
        (grid(&html! { @for metric in Metric::OF_NODE { (chart(&series, metric)) } }))
    };
    Ok(cluster_page(METRICS).live().render(&context, &content))
}
