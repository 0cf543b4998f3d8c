//! The settings of a node, by names that both brokers understand.

use clap::ValueEnum;
use milena_programs::layout::FindBy;

use super::plan::ClusterNode;
use super::secure::ClusterSecurity;

/// The partition count of each internal topic. It is low so that the topic under test dominates
/// restart time.
const INTERNAL_PARTITIONS: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum QuorumKind {
    /// `controller.quorum.voters`.
    Static,
    /// `controller.quorum.bootstrap.servers`: voters and their addresses can change.
    Dynamic,
    /// `--join`: a dynamic quorum that the first node creates.
    Join,
}

/// Renders a node's settings file. `more` holds additional lines.
pub fn text(
    node: &ClusterNode,
    nodes: &[ClusterNode],
    quorum: QuorumKind,
    security: Option<&ClusterSecurity>,
    more: &[String],
) -> String {
    let brokers = nodes.iter().filter(|node| node.is_broker).count();
    let (copies, in_sync) = (brokers.min(3), min_in_sync(brokers));
    let roles = match (node.is_broker, node.is_controller) {
        (true, true) => "broker,controller",
        (true, false) => "broker",
        (false, _) => "controller",
    };
    let mut text = format!(
        "process.roles={roles}\n\
         node.id={id}\n\
         log.dirs={data}\n\
         default.replication.factor={copies}\n\
         min.insync.replicas={in_sync}\n\
         offsets.topic.replication.factor={copies}\n\
         offsets.topic.num.partitions={INTERNAL_PARTITIONS}\n\
         transaction.state.log.replication.factor={copies}\n\
         transaction.state.log.min.isr={in_sync}\n\
         transaction.state.log.num.partitions={INTERNAL_PARTITIONS}\n\
         share.coordinator.state.topic.replication.factor={copies}\n\
         share.coordinator.state.topic.min.isr={in_sync}\n\
         share.coordinator.state.topic.num.partitions={INTERNAL_PARTITIONS}\n\
         auto.create.topics.enable=false\n\
         group.initial.rebalance.delay.ms=0\n",
        id = node.id.0,
        data = join(node.data_directories().iter().map(|path| path.display().to_string())),
    );
    let has_combined_nodes = nodes.iter().any(|node| node.is_broker && node.is_controller);
    text += &listener_lines(node, has_combined_nodes, security);
    text.extend(quorum_line(nodes, quorum));
    text.extend(node.rack.iter().map(|rack| format!("broker.rack={rack}\n")));
    text.extend(security.map(|security| security.node_settings(node, has_combined_nodes)));
    text.extend(more.iter().map(|line| format!("{line}\n")));
    text
}

fn quorum_line(nodes: &[ClusterNode], quorum: QuorumKind) -> Option<String> {
    let find_by = match quorum {
        QuorumKind::Static => FindBy::Voters,
        QuorumKind::Dynamic => FindBy::BootstrapServers,
        QuorumKind::Join => return None,
    };
    let voters = nodes.iter().filter(|node| node.is_controller);
    Some(find_by.setting(voters.map(|node| (node.id.0, node.controller_address()))) + "\n")
}

fn listener_lines(
    node: &ClusterNode,
    has_combined_nodes: bool,
    security: Option<&ClusterSecurity>,
) -> String {
    let has_built_in_ca = security.is_some_and(|security| security.has_built_in_ca);
    let (clients, among_nodes) =
        security.map_or(("PLAINTEXT", "PLAINTEXT"), |_| ("SASL_SSL", "SSL"));
    let name = |port: u16| match port == node.client_port {
        true => clients,
        false if has_built_in_ca => "NODES",
        false if node.is_controller => "CONTROLLER",
        false => "REPLICATION",
    };
    let listener = |port| format!("{}://{}:{port}", name(port), node.address);
    // `--secure` gives even a dedicated controller a listener for clients.
    let ports = if has_built_in_ca {
        vec![node.client_port, node.internal_port]
    } else {
        node.kafka_ports()
    };
    let list = join(ports.into_iter().map(listener));
    let mut lines = vec![format!("listeners={list}\nadvertised.listeners={list}\n")];
    // A dedicated controller needs this too, because its balancer connects to the brokers.
    if !has_built_in_ca {
        let replication = if has_combined_nodes { clients } else { "REPLICATION" };
        lines.push(format!("inter.broker.listener.name={replication}\n"));
    }
    if !has_built_in_ca && !node.has_one_listener() {
        lines.push(format!(
            "controller.listener.names=CONTROLLER\nlistener.security.protocol.map=\
             CONTROLLER:{among_nodes},REPLICATION:{among_nodes},{clients}:{clients}\n"
        ));
    }
    lines.concat()
}

fn join(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(",")
}

/// Returns `min.insync.replicas` for a cluster of this many brokers.
pub fn min_in_sync(brokers: usize) -> usize {
    if brokers < 3 { 1 } else { 2 }
}
