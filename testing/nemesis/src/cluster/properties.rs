//! The settings of a node, by names that both brokers understand.

use std::fmt::Write;

use super::plan::ClusterNode;
use super::secure::ClientIdentity;

/// The partition count of each internal topic. It is low so that the topic under test dominates
/// restart time.
const INTERNAL_PARTITIONS: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuorumKind {
    /// `controller.quorum.voters`.
    Static,
    /// `controller.quorum.bootstrap.servers`: voters and their addresses can change.
    Dynamic,
}

/// Renders a node's settings file. `more` holds additional lines.
pub fn text(
    node: &ClusterNode,
    nodes: &[ClusterNode],
    quorum: QuorumKind,
    secure: Option<&ClientIdentity>,
    more: &[String],
) -> String {
    let host = node.address;
    let (clients, controllers) = (node.clients, node.controllers);
    let quorum_key = if quorum == QuorumKind::Static { "voters" } else { "bootstrap.servers" };
    let voter = |node: &ClusterNode| match quorum {
        QuorumKind::Static => format!("{}@{}", node.id.0, node.controller_address()),
        QuorumKind::Dynamic => node.controller_address().to_string(),
    };
    let voters = nodes.iter().map(voter).collect::<Vec<_>>().join(",");
    let copies = nodes.len().min(3);
    let in_sync = min_in_sync(nodes.len());
    let network = match secure {
        Some(clients) => clients.node_settings(node),
        None => format!(
            "controller.quorum.{quorum_key}={voters}\n\
             listeners=PLAINTEXT://{host}:{},CONTROLLER://{host}:{}\n\
             advertised.listeners=PLAINTEXT://{host}:{},CONTROLLER://{host}:{}\n\
             controller.listener.names=CONTROLLER\n\
             listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n",
            clients.port, controllers.port, clients.advertised, controllers.advertised,
        ),
    };
    let mut text = format!(
        "process.roles=broker,controller\n\
         node.id={id}\n\
         {network}\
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
        data = node.data().display(),
    );
    for line in more {
        // Writing to a string does not fail.
        let _ = writeln!(text, "{line}");
    }
    text
}

/// Returns `min.insync.replicas` for a cluster of this many nodes.
pub fn min_in_sync(nodes: usize) -> usize {
    if nodes < 3 { 1 } else { 2 }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::super::plan;
    use super::*;

    /// Nodes must advertise their proxies, or traffic would bypass them.
    #[test]
    fn the_proxies_are_advertised() {
        let nodes = plan::nodes(3, Path::new("/x"), true).unwrap();
        let text = text(&nodes[1], &nodes, QuorumKind::Static, None, &["a=b".to_owned()]);
        let line = |key: &str| text.lines().find(|line| line.starts_with(key)).unwrap().to_owned();
        let port = nodes[1].clients;
        assert!(line("listeners").contains(&format!("PLAINTEXT://127.0.0.1:{}", port.port)));
        assert!(line("advertised").contains(&format!("127.0.0.1:{}", port.advertised)));
        let voter = format!("3@127.0.0.1:{}", nodes[2].controllers.advertised);
        assert!(line("controller.quorum.voters").ends_with(&voter));
        assert_eq!(line("min.insync"), "min.insync.replicas=2");
        assert_eq!(line("a="), "a=b");
    }

    /// Nodes in their own network namespaces must not advertise loopback.
    #[test]
    fn addresses_are_advertised() {
        let mut nodes = plan::nodes(3, Path::new("/x"), false).unwrap();
        for (node, last) in nodes.iter_mut().zip(1_u8..) {
            node.address = [10, 0, 0, last].into();
        }
        let text = text(&nodes[1], &nodes, QuorumKind::Static, None, &[]);
        let (port, voter) = (nodes[1].clients.port, nodes[2].controllers.port);
        assert!(text.contains(&format!("\nlisteners=PLAINTEXT://10.0.0.2:{port},")));
        assert!(text.contains(&format!("\nadvertised.listeners=PLAINTEXT://10.0.0.2:{port},")));
        assert!(text.contains(&format!(",3@10.0.0.3:{voter}\n")));
        assert!(!text.contains("127.0.0.1"));
    }
}
