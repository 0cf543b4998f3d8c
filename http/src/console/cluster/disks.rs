//! The data directories of all brokers.

use maud::{Html, html};
use milena_broker::access::RequestedApi;
use milena_protocol::ids::NodeId;
use milena_reports::health::{BrokerSurvey, DirectoryReport};

use super::header::{DISKS, cluster_page, node_link, unavailable_nodes, unresponsive_alert};
use crate::console::ui::format::{NONE, count, number, size};
use crate::console::ui::{
    PageResult, Stat, Table, TableQuery, Tone, badge, progress, stats, usage, user_text,
};
use crate::context::permissions::DESCRIBE_CLUSTER;
use crate::context::request_context::HttpRequestContext;
use crate::context::response_cache::TIMEOUT;

fn used_fraction(directory: &DirectoryReport) -> Option<f64> {
    let (free, total) = (directory.free_bytes? as f64, directory.total_bytes? as f64);
    (total > 0.0).then(|| 1.0 - free / total)
}

/// Returns the used fraction of a broker's fullest disk.
pub fn fullest_disk(reports: &BrokerSurvey, node: NodeId) -> Option<f64> {
    let own = reports.directories().filter(|(owner, _)| *owner == node);
    own.filter_map(|(_, directory)| used_fraction(directory)).reduce(f64::max)
}

fn known_size(bytes: Option<u64>) -> String {
    bytes.map_or_else(|| NONE.to_owned(), size)
}

pub async fn show(context: HttpRequestContext, query: TableQuery) -> PageResult {
    context.check(RequestedApi::Http(DISKS), DESCRIBE_CLUSTER)?;
    let reports = context.query_brokers(TIMEOUT).await?;
    let directories = || reports.directories().map(|(_, directory)| directory);
    let offline = directories().filter(|directory| directory.is_offline).count();
    let least_free = directories().filter_map(|it| it.free_bytes).min();
    let content = html! {
        (unresponsive_alert(&unavailable_nodes(&reports), "Its disks are missing or out of date."))
        (stats(&[
            Stat::new("Data directories", number(directories().count())),
            Stat::new("Offline", number(offline))
                .tone(if offline > 0 { Tone::Danger } else { Tone::Neutral }),
            Stat::new("Least free space", known_size(least_free)),
        ]))
        (disk_table(&query, &reports, None))
    };
    Ok(cluster_page(DISKS).command("milena cluster disks").live().render(&context, &content))
}

/// Renders the data directories of one broker, or of all.
pub fn disk_table(query: &TableQuery, reports: &BrokerSurvey, only: Option<NodeId>) -> Html {
    let rows = reports.directories().filter(|(node, _)| only.is_none_or(|only| only == *node));
    let unavailable = unavailable_nodes(reports);
    Table::new("Disks", query, rows.collect())
        .wide("Directory")
        .text("Broker")
        .sort("node", |(node, _)| node.0.into())
        .text("State")
        .number("Free")
        .sort("free", |(_, directory)| directory.free_bytes.map_or(-1, |it| it as i64).into())
        .number("Capacity")
        .sort("capacity", |(_, directory)| directory.total_bytes.map_or(-1, |it| it as i64).into())
        .wide("Usage")
        .sort("usage", |(_, directory)| used_fraction(directory).unwrap_or(-1.0).into())
        .wide("Incoming from other disks")
        .empty("No disks reported", "")
        .render(|(node, directory)| {
            let state = if directory.is_offline {
                badge(Tone::Danger, "Offline")
            } else if unavailable.contains(node) {
                badge(Tone::Neutral, "Unknown")
            } else if directory.is_full() {
                badge(Tone::Danger, "Full")
            } else if directory.paused_copies > 0 {
                badge(Tone::Warning, "Copies paused")
            } else if directory.is_cordoned {
                badge(Tone::Warning, "Cordoned")
            } else {
                badge(Tone::Good, "Online")
            };
            vec![
                html! { code { (user_text(&directory.path)) } },
                node_link(*node),
                state,
                html! { (known_size(directory.free_bytes)) },
                html! { (known_size(directory.total_bytes)) },
                used_fraction(directory).map_or_else(|| html! { (NONE) }, |it| usage("Usage", it)),
                incoming(directory),
            ]
        })
}

/// Renders the progress of the replicas that are moving to a directory within its broker.
fn incoming(directory: &DirectoryReport) -> Html {
    let copied = directory.incoming_copied_bytes;
    let total = copied.saturating_add(directory.incoming_remaining_bytes);
    html! {
        @if directory.incoming_replicas > 0 {
            (progress("Copied", copied as f64 / total.max(1) as f64))
            span.sub {
                (count(directory.incoming_replicas, "replica")) ", "
                (size(copied)) " of " (size(total))
            }
        } @else { span.quiet { (NONE) } }
    }
}
