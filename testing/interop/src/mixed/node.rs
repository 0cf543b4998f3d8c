//! A node of a mixed cluster: Apache Kafka or Milena, each as broker and controller.

use std::fmt::{Display, Formatter};
use std::path::{Path, PathBuf};

use milena_programs::check::{TaskError, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::layout::NodeLayout;
use milena_programs::milena::MilenaNode;

use crate::kafka::{CLUSTER_ID, KafkaNode, KafkaTools};

/// The feature level with which directories are formatted, which selects static voters.
const FEATURES: [&str; 1] = ["kraft.version=0"];
/// The settings of both kinds. The topics of coordinators have one partition, so that one node
/// coordinates everything, and metadata snapshots are frequent.
const SETTINGS: [&str; 12] = [
    "offsets.topic.num.partitions=1",
    "offsets.topic.replication.factor=3",
    "transaction.state.log.num.partitions=1",
    "transaction.state.log.replication.factor=3",
    "transaction.state.log.min.isr=2",
    "share.coordinator.state.topic.num.partitions=1",
    "share.coordinator.state.topic.replication.factor=3",
    "share.coordinator.state.topic.min.isr=2",
    "default.replication.factor=3",
    "min.insync.replicas=2",
    "group.initial.rebalance.delay.ms=0",
    "metadata.log.max.record.bytes.between.snapshots=1000",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerKind {
    Kafka,
    Milena,
}

impl BrokerKind {
    #[must_use]
    pub fn other(self) -> Self {
        match self {
            Self::Kafka => Self::Milena,
            Self::Milena => Self::Kafka,
        }
    }
}

impl Display for BrokerKind {
    fn fmt(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Kafka => "Kafka",
            Self::Milena => "Milena",
        })
    }
}

/// A node, running or not; killed when it is dropped.
#[derive(Debug)]
pub struct MixedNode {
    pub id: i32,
    pub kind: BrokerKind,
    pub data: PathBuf,
    layout: NodeLayout,
    process: Option<NodeProcess>,
}

#[derive(Debug)]
enum NodeProcess {
    Kafka(KafkaNode),
    Milena(MilenaNode),
}

impl MixedNode {
    /// Prepares a node without starting it.
    pub fn new(layout: NodeLayout, kind: BrokerKind, directory: &Path) -> Self {
        let id = layout.id;
        Self { id, kind, data: directory.join(format!("node-{id}")), layout, process: None }
    }

    /// Returns the address for clients.
    pub fn address(&self) -> String {
        self.layout.broker.clone().unwrap_or_default()
    }

    /// Returns the address for the quorum.
    pub fn controller_address(&self) -> String {
        self.layout.controller.clone().unwrap_or_default()
    }

    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// Starts the node without waiting for it.
    pub fn spawn(
        &mut self,
        place: &TestEnvironment,
        tools: &KafkaTools,
        voters: &str,
    ) -> TaskResult {
        let mut settings = self.layout.settings(&SETTINGS);
        settings.push(voters.to_owned());
        self.process = Some(match self.kind {
            BrokerKind::Kafka => {
                let mut text = settings.join("\n");
                text += "\nprocess.roles=broker,controller\n";
                text += "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n";
                text += &format!("log.dirs={}\n", self.data.display());
                KafkaNode::format(tools, &self.data, &text, &FEATURES)?;
                NodeProcess::Kafka(KafkaNode::spawn(tools, &self.data, self.address())?)
            }
            BrokerKind::Milena => {
                settings.push(format!("cluster.id={CLUSTER_ID}"));
                settings.push("milena.initial.version=0".to_owned());
                NodeProcess::Milena(MilenaNode::spawn(&place.binary, &self.data, &settings)?)
            }
        });
        Ok(())
    }

    pub fn wait_until_ready(&mut self) -> TaskResult {
        match &mut self.process {
            Some(NodeProcess::Kafka(kafka)) => kafka.wait_until_ready(),
            Some(NodeProcess::Milena(milena)) => milena.wait_until_ready(),
            None => Err(TaskError::new(format!("node {} does not run", self.id))),
        }
    }

    /// Kills the node with SIGKILL and waits for it to exit.
    ///
    /// # Errors
    /// When it has already exited on its own.
    pub fn kill(&mut self) -> TaskResult {
        match self.process.take() {
            Some(NodeProcess::Kafka(kafka)) => kafka.kill(),
            Some(NodeProcess::Milena(milena)) => milena.kill(),
            None => Ok(()),
        }
    }
}
