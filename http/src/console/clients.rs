//! The clients page: wait times, throttled clients, and the brokers that clients find slow.

use std::collections::BTreeMap;

use maud::{Markup, html};
use milena_admin::format::node_ids::join_ids;
use milena_broker::access::{AclOperation, AclResource, RequestedApi};
use milena_broker::monitoring::{ClientSummary, ThrottledClient};
use serde::Deserialize;

use super::fields::ConsoleQuery;
use super::frame::{PageFrame, PageResult, cell, number, text_field};
use crate::context::request_context::HttpRequestContext;

/// The maximum number of clients on the page.
const ROWS: usize = 300;

/// Which clients to show.
#[derive(Debug, Default, Deserialize)]
pub struct ClientQuery {
    /// A substring of the client id, group, library or address.
    #[serde(default)]
    search: String,
}

/// Shows the clients.
pub async fn show(
    at: HttpRequestContext,
    ConsoleQuery(query): ConsoleQuery<ClientQuery>,
) -> PageResult {
    let right = (AclOperation::Describe, AclResource::Cluster);
    at.check(RequestedApi::Http("/console/clients"), right)?;
    let search = query.search.trim();
    let mut known = at.cluster_clients().await;
    let slowest = slowest_brokers(&known.clients);
    known.clients.retain(|client| {
        let group = client.group_id.as_deref().unwrap_or_default();
        let texts = [&client.client_id, group, &client.software_name, &client.address];
        texts.iter().any(|text| text.contains(search))
    });
    let throttled = at.broker.limits.quotas().throttled();
    let frame = PageFrame {
        section: "/console/clients",
        title: "Clients".to_owned(),
        command: "milena client list".to_owned(),
        is_live: true,
    };
    Ok(frame.with(&html! {
        @if !known.silent.is_empty() {
            p.problem role="alert" { "Without the clients of node " (join_ids(&known.silent)) }
        }
        @if !throttled.is_empty() { (throttled_clients(&throttled)) }
        @if !slowest.is_empty() { (brokers(&slowest)) }
        form.bar method="get" role="search" {
            (text_field("Client, group, library or address contains", "search", search, ""))
            button { "Show" }
        }
        p { (number(at.broker.metrics.connections() as i64)) " connections to this node" }
        (clients(&known.clients))
    }))
}

/// Returns each broker's produce latency averaged over its producers, with the number of producers,
/// slowest first.
fn slowest_brokers(clients: &[ClientSummary]) -> Vec<(i32, f64, usize)> {
    let mut sums: BTreeMap<i32, (f64, usize)> = BTreeMap::new();
    for broker in clients.iter().flat_map(|one| &one.figures.brokers) {
        let (sum, count) = sums.entry(broker.broker_id).or_default();
        *sum += broker.latency_ms;
        *count += 1;
    }
    let mean = |(node, (sum, count)): (i32, (f64, usize))| (node, sum / count as f64, count);
    let mut brokers: Vec<_> = sums.into_iter().map(mean).collect();
    brokers.sort_by(|one, other| other.1.total_cmp(&one.1));
    brokers
}

fn brokers(slowest: &[(i32, f64, usize)]) -> Markup {
    html! {
        h2 { "How long producers wait for brokers" }
        table {
            thead { tr { th { "Node" } th.number { "Mean answer" } th.number { "Producers" } } }
            tbody {
                @for (node, latency, producers) in slowest.iter().take(ROWS) {
                    tr {
                        td { a href={ "/console/nodes/" (node) } { (node) } }
                        td.number { (millis(Some(*latency))) }
                        td.number { (number(*producers as i64)) }
                    }
                }
            }
        }
    }
}

fn throttled_clients(throttled: &[ThrottledClient]) -> Markup {
    html! {
        h2 { "Slowed down by quotas of this node in the last minute" }
        table {
            thead { tr {
                th { "User" } th { "Client" } th { "Quota" } th.number { "Last wait" }
            } }
            tbody {
                @for one in throttled.iter().take(ROWS) {
                    tr {
                        td { (cell(&one.user)) }
                        td { (cell(&one.client_id)) }
                        td { (format!("{:?}", one.kind)) }
                        td.number { (one.wait.as_millis()) " ms" }
                    }
                }
            }
        }
    }
}

fn clients(clients: &[ClientSummary]) -> Markup {
    html! {
        table {
            thead { tr {
                th { "Client" } th { "Group" } th { "Library" } th { "Address" }
                th.number { "Connections" } th.number { "Waits" } th.number { "Throttled" }
                th.number { "Idle" } th { "Slowest broker" }
            } }
            tbody {
                @for client in clients.iter().take(ROWS) {
                    @let figures = &client.figures;
                    tr {
                        td { (cell(&client.client_id)) }
                        td { (cell(client.group_id.as_deref().unwrap_or_default())) }
                        td { @if client.software_name.is_empty() { span.quiet { "unknown" } }
                            @else { (client.software_name) " " (client.software_version) } }
                        td { (client.address) }
                        td.number { (number(client.connections as i64)) }
                        td.number { (millis(client.age_ms.map(|_| figures.wait_ms()))) }
                        td.number { (millis(figures.throttle_time_ms)) }
                        td.number { @if let Some(idle) = figures.idle_ratio {
                            (format!("{:.0} %", idle * 100.0)) } }
                        td { @if let Some(slowest) = figures.slowest_broker() {
                            (slowest.broker_id) ": " (millis(Some(slowest.latency_ms))) } }
                    }
                }
            }
        }
    }
}

/// Formats a time reported by a client; empty if there is none.
fn millis(time: Option<f64>) -> String {
    time.map(|time| format!("{time:.1} ms")).unwrap_or_default()
}
