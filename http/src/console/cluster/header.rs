//! What the cluster and node pages share: tabs, paths and permissions.

use maud::{Html, html};
use milena_broker::access::{AclOperation, AclResource};
use milena_protocol::ids::NodeId;
use milena_reports::format::node_ids::join_ids;
use milena_reports::health::BrokerSurvey;

use crate::console::ui::{Page, Section, Tone, alert};

/// The permission to throttle reassignments.
pub const ALTER_CONFIGS: (AclOperation, AclResource<'static>) =
    (AclOperation::AlterConfigs, AclResource::Cluster);

pub const METRICS: &str = "/console/cluster";
pub const DISKS: &str = "/console/cluster/disks";
pub const REPAIRS: &str = "/console/cluster/repairs";
pub const BALANCE: &str = "/console/cluster/balance";
pub const MIRRORING: &str = "/console/cluster/mirroring";
pub const REASSIGNMENTS: &str = "/console/moves";

/// Returns the cluster page with the tab whose path is `current`.
pub fn cluster_page(current: &str) -> Page {
    [
        ("Metrics", METRICS),
        ("Disks", DISKS),
        ("Repairs", REPAIRS),
        ("Balance", BALANCE),
        ("Reassignments", REASSIGNMENTS),
        ("Mirroring", MIRRORING),
    ]
    .into_iter()
    .fold(Page::new(Section::Cluster, "Cluster"), |page, (name, path)| {
        page.tab(name, path, path == current)
    })
}

pub fn node_path(node: NodeId) -> String {
    format!("{}/{node}", Section::Nodes.path())
}

pub fn node_link(node: NodeId) -> Html {
    html! { a.nowrap href=(node_path(node)) { "Node " (node) } }
}

/// Renders a warning if some nodes are not responding. `consequence` is a sentence.
pub fn unresponsive_alert(nodes: &[NodeId], consequence: &str) -> Html {
    let title = match nodes {
        [] => return html! {},
        [node] => format!("Node {node} is not responding"),
        _ => format!("Nodes {} are not responding", join_ids(nodes)),
    };
    alert(Tone::Warning, &title, &html! { p { (consequence) } })
}

/// Returns the brokers that are fenced or not responding.
pub fn unavailable_nodes(reports: &BrokerSurvey) -> Vec<NodeId> {
    let brokers = reports.unavailable.fenced.iter().chain(&reports.unavailable.silent);
    brokers.map(|broker| broker.node_id).collect()
}
