//! A cluster of three Milena nodes.

use std::path::Path;

use milena_programs::check::{TaskError, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::ports::free_ports;

use super::milena::MilenaNode;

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
        let ports = free_ports(2 * NODES)?;
        let (client, quorum) = ports.split_at(NODES);
        let voters: Vec<String> = (1..)
            .zip(quorum)
            .map(|(id, port): (i32, &u16)| format!("{id}@127.0.0.1:{port}"))
            .collect();
        let mut nodes = Vec::new();
        for (id, (client, quorum)) in (1..).zip(client.iter().zip(quorum)) {
            let own = [
                format!("node.id={id}"),
                format!("listeners=PLAINTEXT://127.0.0.1:{client},CONTROLLER://127.0.0.1:{quorum}"),
                "controller.listener.names=CONTROLLER".to_owned(),
                format!("controller.quorum.voters={}", voters.join(",")),
                "default.replication.factor=3".to_owned(),
                "min.insync.replicas=2".to_owned(),
                format!("broker.rack=RACK{id}"),
            ];
            let mut all: Vec<&str> = own.iter().map(String::as_str).collect();
            all.extend(settings);
            std::fs::create_dir_all(data)
                .map_err(TaskError::context("cannot make a directory for the cluster"))?;
            nodes.push(MilenaNode::spawn(place, &data.join(format!("node-{id}")), *client, &all)?);
        }
        // A node is ready only once a majority runs, so all are started before any is waited for.
        for node in &mut nodes {
            node.wait_until_ready()?;
        }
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
