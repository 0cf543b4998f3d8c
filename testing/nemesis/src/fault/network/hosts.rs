//! The hosts of a deployment, as the victim of a fault sees them.

use std::io;

use crate::cluster::plan::ClusterNode;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::fault::contract::Hit;
use crate::network::filter::Host;

pub(super) struct Hosts {
    pub victim: [Host; 1],
    /// The other nodes of its cluster.
    pub peers: Vec<Host>,
    /// The clients with the object store, and the nodes of the second cluster.
    pub clients: Vec<Host>,
}

impl Hosts {
    pub fn around(deployment: &Deployment, hit: &Hit) -> io::Result<Self> {
        let peers = deployment.members.nodes().iter().filter(|node| node.id != hit.victim);
        let mirror = deployment.mirror.iter().flat_map(|cluster| cluster.nodes());
        Ok(Self {
            victim: [Host::of(deployment.members.node(hit.victim)?)?],
            peers: peers.map(Host::of).collect::<io::Result<_>>()?,
            clients: mirror.map(Host::of).chain([Host::clients()]).collect::<io::Result<_>>()?,
        })
    }

    pub fn others(&self) -> Vec<Host> {
        [&self.peers[..], &self.clients].concat()
    }
}

/// Draws a node with which the victim replicates, and names it in the detail.
pub(super) fn draw_peer(deployment: &Deployment, hit: &mut Hit) -> RunResult<Host> {
    let is_broker = deployment.members.node(hit.victim)?.is_broker;
    // Two followers of the metadata quorum exchange nothing.
    let leader = hit.controller.filter(|leader| !is_broker && *leader != hit.victim);
    let spared = hit.controller.filter(|_| hit.spares_controller);
    draw_node(deployment, hit, |node| {
        leader.map_or(node.is_broker == is_broker && Some(node.id) != spared, |id| node.id == id)
    })
}

/// Draws one of the other nodes, and names it in the detail.
pub(super) fn draw_node(
    deployment: &Deployment,
    hit: &mut Hit,
    is_eligible: impl Fn(&ClusterNode) -> bool,
) -> RunResult<Host> {
    let nodes = deployment.members.nodes().iter();
    let nodes: Vec<_> = nodes.filter(|node| node.id != hit.victim && is_eligible(node)).collect();
    let node = hit.random.pick(&nodes).ok_or("this fault needs a second node")?;
    hit.detail = format!("to node {}", node.id.0);
    Ok(Host::of(node)?)
}
