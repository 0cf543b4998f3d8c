//! The server under test: a Milena node, three of them, a topology of the nemesis, or
//! Apache Kafka for comparison.

use std::path::Path;

use milena_programs::check::TaskResult;
use milena_programs::environment::{ScratchDirectory, TestEnvironment};
use milena_programs::layout::{FindBy, NodeLayout};
use milena_programs::milena::MilenaNode;

use super::kafka::KafkaNode;
use super::{java, topology};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TestedBroker {
    Milena,
    /// A cluster of three Milena nodes, with three replicas by default.
    Cluster,
    /// The topology of this name, which `nemesis up` starts around a suite.
    Topology(&'static str),
    Kafka,
}

/// A server with a new directory. Both are removed when it is dropped.
#[derive(Debug)]
pub struct TestServer {
    addresses: String,
    /// The Milena nodes that this program has started, in the order of their ids.
    pub nodes: Vec<MilenaNode>,
    _kafka: Option<KafkaNode>,
    _scratch: ScratchDirectory,
}

/// The broker that a suite runs against, and where.
#[derive(Clone, Copy)]
pub struct TestTarget<'a> {
    pub place: &'a TestEnvironment,
    pub broker: TestedBroker,
}

impl TestTarget<'_> {
    pub fn start(self, suite: &str) -> TaskResult<TestServer> {
        self.start_with(suite, &[])
    }

    /// Starts a server with settings that both brokers know.
    pub fn start_with(self, suite: &str, settings: &[&str]) -> TaskResult<TestServer> {
        let Self { place, broker } = self;
        let scratch = place.scratch(suite)?;
        let data = scratch.path().join("data");
        let (mut nodes, mut kafka, mut addresses) = (Vec::new(), None, Vec::new());
        match broker {
            TestedBroker::Milena => nodes.push(MilenaNode::start(place, &data, 0, settings)?),
            TestedBroker::Cluster => nodes = start_cluster(place, &data, settings)?,
            TestedBroker::Topology(_) => addresses.push(topology::addresses()?),
            TestedBroker::Kafka => {
                kafka = Some(KafkaNode::start(&java::tools(place)?, &data, settings)?);
            }
        }
        addresses.extend(nodes.iter().map(|node| node.address.clone()));
        addresses.extend(kafka.iter().map(|node| node.address.clone()));
        Ok(TestServer { addresses: addresses.join(","), nodes, _kafka: kafka, _scratch: scratch })
    }
}

impl TestServer {
    pub fn default_replication_factor(&self) -> usize {
        self.addresses.split(',').count()
    }

    pub fn address(&self) -> &str {
        &self.addresses
    }
}

fn start_cluster(
    place: &TestEnvironment,
    data: &Path,
    settings: &[&str],
) -> TaskResult<Vec<MilenaNode>> {
    let layouts = NodeLayout::on_loopback(1..=3, 1..=3)?;
    let voters = FindBy::Voters.setting_for(&layouts);
    let nodes = layouts.iter().map(|node| {
        let rack = format!("broker.rack=RACK{}", node.id);
        let own = [&voters, &rack, "default.replication.factor=3", "min.insync.replicas=2"];
        (&place.binary, node.settings(&[&own[..], settings].concat()))
    });
    MilenaNode::start_all(data, nodes)
}
