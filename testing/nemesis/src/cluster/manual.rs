//! The commands of `docs/operate/cluster-setup.md`, which name only addresses and directories.
//!
//! A node with its own network follows "Run three nodes on three machines", and gets its id from
//! the cluster. A node on loopback follows "Run three nodes on one machine".

use std::path::Path;

use super::plan::ClusterNode;

/// The port of a node that has a machine to itself.
pub const DEFAULT_PORT: u16 = 9092;

/// Returns the settings in the usual command of one of `nodes`.
pub fn settings(node: &ClusterNode, nodes: &[ClusterNode]) -> Vec<String> {
    let mut settings = vec![directory_setting(&node.data())];
    if node.network.is_none() {
        settings.push(id_setting(node));
        settings.extend(listener_settings(node));
    } else if first_other(node, nodes).is_none() {
        settings.push(format!("listeners=PLAINTEXT://:{DEFAULT_PORT}"));
    }
    settings
}

/// Returns the other arguments of that command, which are the same at every start.
pub fn join_arguments(node: &ClusterNode, nodes: &[ClusterNode]) -> Vec<String> {
    first_other(node, nodes).into_iter().flat_map(join).collect()
}

/// Returns the arguments of "Replace a node that lost its disk".
pub fn replacement_arguments(node: &ClusterNode, other: &ClusterNode) -> Vec<String> {
    [["--set".to_owned(), id_setting(node)], join(other)].concat()
}

/// Returns the settings of one of `copies`, which name no address of an original.
pub fn copy_settings(copy: &ClusterNode, copies: &[ClusterNode]) -> Vec<String> {
    let servers = Vec::from_iter(copies.iter().map(|it| it.client_address().to_string()));
    let mut settings = listener_settings(copy);
    settings.push(directory_setting(&copy.data()));
    settings.push(format!("controller.quorum.bootstrap.servers={}", servers.join(",")));
    settings
}

pub fn directory_setting(directory: &Path) -> String {
    format!("log.dirs={}", directory.display())
}

pub fn id_setting(node: &ClusterNode) -> String {
    format!("node.id={}", node.id.0)
}

fn listener_settings(node: &ClusterNode) -> Vec<String> {
    let mut settings = vec![format!("listeners=PLAINTEXT://{}", node.client_address())];
    if node.network.is_none() {
        settings.push(format!("http.listeners={}", node.url(node.http_port, false)));
    }
    settings
}

/// Returns the first node, unless that is `node`.
fn first_other<'a>(node: &ClusterNode, nodes: &'a [ClusterNode]) -> Option<&'a ClusterNode> {
    nodes.first().filter(|first| first.id != node.id)
}

fn join(other: &ClusterNode) -> [String; 2] {
    ["--join".to_owned(), other.client_address().to_string()]
}

#[cfg(test)]
mod tests {
    use super::super::plan::NodeId;
    use super::*;

    /// A campaign would also pass on a cluster with safer settings than it claims.
    #[test]
    fn the_commands_on_three_machines_are_those_of_the_manual() {
        let nodes = [1, 2].map(|id| ClusterNode {
            address: [10, 0, 0, id].into(),
            client_port: DEFAULT_PORT,
            network: Some("/network".into()),
            ..ClusterNode::plan(NodeId(id.into()), Path::new("/")).unwrap()
        });
        let command = |node| [settings(node, &nodes), join_arguments(node, &nodes)].concat();
        assert_eq!(command(&nodes[0]), ["log.dirs=/node-1/data", "listeners=PLAINTEXT://:9092"]);
        assert_eq!(command(&nodes[1]), ["log.dirs=/node-2/data", "--join", "10.0.0.1:9092"]);
    }
}
