//! A cluster of three Milena nodes.

use std::path::Path;

use milena_programs::check::TaskResult;
use milena_programs::environment::TestEnvironment;
use milena_programs::layout::{FindBy, NodeLayout};
use milena_programs::milena::MilenaNode;

const NODES: usize = 3;

/// A running cluster; killed when it is dropped.
#[derive(Debug)]
pub struct MilenaCluster {
    pub addresses: String,
    nodes: Vec<MilenaNode>,
}

impl MilenaCluster {
    /// Starts all nodes under a directory, and waits until they serve.
    pub fn start(place: &TestEnvironment, data: &Path, settings: &[&str]) -> TaskResult<Self> {
        let layouts = NodeLayout::on_loopback(1..=NODES, 1..=NODES)?;
        let voters = FindBy::Voters.setting_for(&layouts);
        let nodes = layouts.iter().map(|node| {
            let rack = format!("broker.rack=RACK{}", node.id);
            let own = [&voters, &rack, "default.replication.factor=3", "min.insync.replicas=2"];
            (&place.binary, node.settings(&[&own[..], settings].concat()))
        });
        let nodes = MilenaNode::start_all(data, nodes)?;
        let addresses: Vec<&str> = nodes.iter().map(|node| node.address.as_str()).collect();
        Ok(Self { addresses: addresses.join(","), nodes })
    }

    /// Returns the process ids, in node id order.
    pub fn process_ids(&self) -> impl Iterator<Item = u32> {
        self.nodes.iter().map(MilenaNode::process_id)
    }

    /// Returns the number of nodes, which is also the default replication factor.
    pub fn node_count(&self) -> usize {
        self.nodes.len()
    }
}
