//! The nodes page: brokers, disks, the metadata quorum and leadership.

use std::collections::BTreeMap;

use axum::response::{IntoResponse, Redirect};
use maud::{Markup, html};
use milena_admin::format::duration::format_duration;
use milena_admin::health::UnavailableBroker;
use milena_broker::access::{AclOperation, AclResource, RequestedApi};
use milena_client::admin::Election;
use milena_client::admin::{QuorumReplica, QuorumStatus};
use milena_client::metadata::host_and_port;
use milena_cluster::metadata::image::{MetadataImage, PartitionImage};
use milena_protocol::api::describe_log_dirs::DescribeLogDirsResult;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use serde::Deserialize;

use super::form::ConsoleForm;
use super::frame::{PageFrame, PageResult, number, size};
use crate::context::request_context::HttpRequestContext;
use crate::context::response_cache::PATIENCE;

/// The permission to view the nodes.
pub const DESCRIBE: (AclOperation, AclResource<'static>) =
    (AclOperation::Describe, AclResource::Cluster);
/// The permission to reassign replicas and move leadership.
pub const ALTER: (AclOperation, AclResource<'static>) = (AclOperation::Alter, AclResource::Cluster);
/// The permission to throttle reassignments.
pub const ALTER_CONFIGS: (AclOperation, AclResource<'static>) =
    (AclOperation::AlterConfigs, AclResource::Cluster);

/// The partition counts of a node.
#[derive(Clone, Copy, Debug, Default)]
pub struct NodeLoad {
    /// Partitions that it leads.
    pub leads: usize,
    /// Partitions of which it has a replica.
    pub replicas: usize,
    /// Partitions that another node leads although this node is their preferred leader and could
    /// lead them.
    pub led_by_others: usize,
}

/// Counts the partitions of each node.
pub fn loads(image: &MetadataImage) -> BTreeMap<NodeId, NodeLoad> {
    let mut loads: BTreeMap<NodeId, NodeLoad> = BTreeMap::new();
    for (_, one) in image.topics().flat_map(|topic| topic.partitions()) {
        loads.entry(one.leader).or_default().leads += 1;
        for node in &one.replicas {
            loads.entry(*node).or_default().replicas += 1;
        }
        if let Some(preferred) = waiting_leader(one) {
            loads.entry(preferred).or_default().led_by_others += 1;
        }
    }
    loads
}

/// Returns the preferred leader of a partition, if it could lead but another node does.
fn waiting_leader(one: &PartitionImage) -> Option<NodeId> {
    let preferred = *one.replicas.first()?;
    let is_waiting = preferred != one.leader && one.leader != NodeId::NONE;
    (is_waiting && one.isr.contains(&preferred) && !one.is_reassigning()).then_some(preferred)
}

/// Returns the path of a node's page.
pub fn node_path(node: NodeId) -> String {
    format!("/console/nodes/{node}")
}

/// Shows the nodes.
pub async fn show(at: HttpRequestContext) -> PageResult {
    at.check(RequestedApi::Http("/console/nodes"), DESCRIBE)?;
    let brokers = at.registered_brokers().await?;
    let (heard, quorum) = tokio::join!(at.query_brokers(PATIENCE), at.known_quorum(PATIENCE));
    let heard = heard?;
    let image = at.broker.metadata.image_owned();
    let loads = loads(&image);
    let load = |id: NodeId| loads.get(&id).copied().unwrap_or_default();
    let partitions = image.topics().flat_map(|topic| topic.partitions());
    let moving = partitions.filter(|(_, one)| one.is_reassigning()).count();
    let frame = PageFrame {
        section: "/console/nodes",
        title: "Nodes".to_owned(),
        command: "milena cluster info".to_owned(),
        is_live: true,
    };
    Ok(frame.with(&html! {
        p { a.button href="/console/moves" { "Moves" @if moving > 0 {
            ": " (number(moving as i64)) " partitions"
        } } }
        h2 { "Brokers" }
        table {
            thead { tr {
                th.number { "Node" } th { "Address" } th { "Rack" } th { "State" }
                th.number { "Replicas" } th.number { "Leads" }
            } }
            tbody {
                @for one in &brokers {
                    tr {
                        td.number { a href=(node_path(one.broker_id)) { (one.broker_id) } }
                        td { (host_and_port(&one.host, one.port)) }
                        td { (one.rack.as_deref().unwrap_or("–")) }
                        td { (state(one.is_fenced, silent(&heard.missed.silent, one.broker_id))) }
                        td.number { (number(load(one.broker_id).replicas as i64)) }
                        td.number { (number(load(one.broker_id).leads as i64)) }
                    }
                }
            }
        }
        (leadership(loads.values().map(|load| load.led_by_others).sum(), None))
        h2 { "Disks" }
        (disks(heard.directories()))
        h2 { "Metadata quorum" }
        @match &quorum {
            Some(quorum) => (voters(quorum)),
            None => p.problem role="alert" {
                "No leader answers, so nothing can be changed: start voters until a majority runs."
            },
        }
    }))
}

/// Returns a broker's entry in the list of unresponsive brokers, if it has one.
pub fn silent(silent: &[UnavailableBroker], id: NodeId) -> Option<&UnavailableBroker> {
    silent.iter().find(|one| one.node_id == id)
}

/// Renders the state of a broker.
pub fn state(is_fenced: bool, silent: Option<&UnavailableBroker>) -> Markup {
    html! {
        @if is_fenced { strong.problem { "fenced: it does not serve" } }
        @else if let Some(broker) = silent {
            strong.problem { "does not answer" @if let Some(time) = broker.silent_for {
                " for " (format_duration(time))
            } }
        }
        @else { "serves" }
    }
}

/// Renders the number of partitions that their preferred leaders could lead, with a button to elect
/// them.
pub fn leadership(waiting: usize, node: Option<NodeId>) -> Markup {
    let whose = node.map_or_else(String::new, |node| node.to_string());
    html! {
        @if waiting > 0 {
            form.bar method="post" action="/console/leaders" {
                span {
                    (number(waiting as i64)) " partitions are led by another node than preferred"
                }
                input type="hidden" name="node" value=(whose);
                button { "Take leadership back" }
            }
            p.quiet { "The controller does so by itself within half a minute, unless that is "
                "switched off. " code { "milena cluster leaders elect" } " does the same." }
        }
    }
}

/// The fields of the preferred leader election form.
#[derive(Debug, Deserialize)]
pub struct LeadershipFields {
    /// A node; empty for all.
    node: String,
}

/// Elects preferred leaders.
pub async fn take_leadership_back(
    at: HttpRequestContext,
    ConsoleForm(LeadershipFields { node }): ConsoleForm<LeadershipFields>,
) -> PageResult {
    let node = node.trim().parse().ok().map(NodeId);
    let image = at.broker.metadata.image_owned();
    let mut chosen = Vec::new();
    for topic in image.topics() {
        let partitions = topic.partitions().filter(|(_, one)| {
            waiting_leader(one).is_some_and(|leader| node.is_none_or(|node| node == leader))
        });
        chosen.extend(partitions.map(|(index, _)| (topic.name().to_string(), index)));
    }
    let results = at.admin().elect_leaders(Election::Preferred, Some(&chosen)).await;
    for (_, result) in results.map_err(|error| at.failure(error, ALTER))? {
        match result {
            Err(refused) if refused.code != ErrorCode::ELECTION_NOT_NEEDED => {
                return Err(at.rejection(refused, ALTER).into());
            }
            _ => {}
        }
    }
    Ok(Redirect::to(&node.map_or_else(|| "/console/nodes".to_owned(), node_path)).into_response())
}

/// Renders the brokers' disks.
pub fn disks<'a>(directories: impl Iterator<Item = (NodeId, &'a DescribeLogDirsResult)>) -> Markup {
    let bytes = |count: i64| u64::try_from(count).map_or_else(|_| "–".to_owned(), size);
    let used = |one: &DescribeLogDirsResult| {
        let part = 1.0 - one.usable_bytes as f64 / one.total_bytes.max(1) as f64;
        (one.total_bytes > 0).then_some(part)
    };
    html! {
        table {
            thead { tr {
                th.number { "Node" } th { "Directory" } th { "Used" } th.number { "Free" }
                th.number { "Size" }
            } }
            tbody {
                @for (node, one) in directories {
                    tr {
                        td.number { (node) }
                        td { (one.log_dir) @if !one.error_code.is_none() {
                            " " strong.problem { "out of service" }
                        } }
                        td { @if let Some(used) = used(one) {
                            meter min="0" max="1" high="0.85" value=(format!("{used:.3}")) {}
                            " " (format!("{:.0} %", used * 100.0))
                        } }
                        td.number { (bytes(one.usable_bytes)) }
                        td.number { (bytes(one.total_bytes)) }
                    }
                }
            }
        }
    }
}

fn voters(quorum: &QuorumStatus) -> Markup {
    let row = |one: &QuorumReplica, role: &str| {
        html! {
            tr {
                td.number { (one.node_id) }
                td { @if one.node_id == quorum.leader_id { "leads" } @else { (role) } }
                td.number { (number(quorum.lag(one))) }
            }
        }
    };
    html! {
        table {
            thead { tr { th.number { "Node" } th { "Role" } th.number { "Records behind" } } }
            tbody {
                @for one in &quorum.voters { (row(one, "votes")) }
                @for one in &quorum.observers { (row(one, "follows")) }
            }
        }
    }
}
