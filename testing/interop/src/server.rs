//! The server under test: a Milena node, three of them, a topology of the nemesis, or
//! Apache Kafka for comparison.

use milena_programs::check::TaskResult;
use milena_programs::environment::{ScratchDirectory, TestEnvironment};
use milena_programs::milena::MilenaNode;

use super::cluster::MilenaCluster;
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
    process: ServerProcess,
    _scratch: ScratchDirectory,
}

#[derive(Debug)]
enum ServerProcess {
    Milena(MilenaNode),
    Cluster(MilenaCluster),
    Topology { addresses: String },
    Kafka(KafkaNode),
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
        let process = match broker {
            TestedBroker::Milena => {
                ServerProcess::Milena(MilenaNode::start(place, &data, 0, settings)?)
            }
            TestedBroker::Cluster => {
                ServerProcess::Cluster(MilenaCluster::start(place, &data, settings)?)
            }
            TestedBroker::Topology(_) => {
                ServerProcess::Topology { addresses: topology::addresses()? }
            }
            TestedBroker::Kafka => {
                let tools = java::tools(place)?;
                ServerProcess::Kafka(KafkaNode::start(&tools, &data, settings)?)
            }
        };
        Ok(TestServer { process, _scratch: scratch })
    }
}

impl TestServer {
    pub fn default_replication_factor(&self) -> usize {
        match &self.process {
            ServerProcess::Cluster(cluster) => cluster.node_count(),
            ServerProcess::Topology { addresses } => addresses.split(',').count(),
            ServerProcess::Milena(_) | ServerProcess::Kafka(_) => 1,
        }
    }

    pub fn address(&self) -> &str {
        match &self.process {
            ServerProcess::Milena(milena) => &milena.address,
            ServerProcess::Cluster(cluster) => &cluster.addresses,
            ServerProcess::Topology { addresses } => addresses,
            ServerProcess::Kafka(kafka) => &kafka.address,
        }
    }
}
