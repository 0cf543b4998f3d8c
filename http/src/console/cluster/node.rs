//! The page of a node: its state, load, disks and metrics.

use std::sync::Arc;

use maud::html;
use milena_broker::access::RequestedApi;
use milena_protocol::ids::NodeId;

use super::balance::drain_status;
use super::disks::disk_table;
use super::header::node_path;
use super::leaders::election_notice;
use super::metrics::totals;
use super::nodes::BrokerRow;
use super::submissions::Submissions;
use crate::console::series::SERIES_TIMEOUT;
use crate::console::ui::format::{NONE, number, percent};
use crate::console::ui::{
    ButtonStyle, Page, PageResult, Section, Stat, TableQuery, Tone, alert, badge, link_button,
    section, stats,
};
use crate::context::permissions::DESCRIBE_CLUSTER;
use crate::context::request_context::HttpRequestContext;
use crate::context::response_cache::TIMEOUT;
use crate::rest::brokers::broker_not_found;

pub async fn show(
    context: HttpRequestContext,
    node: NodeId,
    submissions: Arc<Submissions>,
    query: TableQuery,
) -> PageResult {
    context.check(RequestedApi::Http("/console/nodes/{id}"), DESCRIBE_CLUSTER)?;
    let (reports, series) =
        tokio::join!(context.query_brokers(TIMEOUT), context.broker_series(node, SERIES_TIMEOUT));
    let reports = reports?;
    let brokers = BrokerRow::all(&context, &reports).await?;
    let row = brokers.into_iter().find(|row| row.broker.node_id == node);
    let row = row.ok_or_else(|| broker_not_found(node.0))?;
    let mut page = Page::new(Section::Nodes, &format!("Node {node}"))
        .parent("Nodes", Section::Nodes.path())
        .description(&row.address())
        .badge(row.state.clone());
    if row.is_controller {
        page = page.badge(badge(Tone::Info, "Active controller"));
    }
    if row.load.replicas > 0 {
        let path = format!("{}/drain", node_path(node));
        page = page.action(link_button("Preview drain", &path, ButtonStyle::Secondary));
    }
    let content = html! {
        (drain_status(&context, node, row.load.replicas))
        (submissions.render(&context, Some(node)))
        @if row.load.replicas == 0 {
            (alert(Tone::Neutral, "This node has no replicas", &html! {
                p { "It can be decommissioned without moving data." }
            }))
        }
        (election_notice(&context, row.load.led_by_others, Some(node)))
        (stats(&[
            Stat::new("Leaders", number(row.load.leaders)),
            Stat::new("Replicas", number(row.load.replicas)),
            Stat::new("Disk usage", row.disk.map_or_else(|| NONE.to_owned(), percent)),
            Stat::new("Rack", row.broker.rack.as_deref().unwrap_or(NONE)),
        ]))
        (section("Disks", &html! {}, &disk_table(&query, &reports, Some(node))))
        (section("Metrics", &html! {}, &totals(&series)))
    };
    Ok(page.command("milena cluster info").live().render(&context, &content))
}
