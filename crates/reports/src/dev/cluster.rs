//! The addresses and states of the nodes of `milena dev`.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The line that `milena dev --json` prints.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct DevCluster {
    /// The Kafka addresses of all nodes, separated by commas.
    pub bootstrap_servers: String,
    /// The schema registry of whichever node runs.
    pub schema_registry_url: String,
    /// The console of whichever node runs.
    pub console_url: String,
    /// The server that injects faults.
    pub control_url: String,
    pub directory: String,
    pub nodes: Vec<DevNode>,
    /// The addresses for other containers or machines; none without `--advertise`.
    pub advertised: Option<AdvertisedAddresses>,
    /// The security settings of a client, by librdkafka's names; empty for PLAINTEXT.
    pub client_properties: Map<String, Value>,
    /// A file with those settings in Java's format; none for PLAINTEXT.
    pub client_config: Option<String>,
}

/// The addresses of a [`DevCluster`] under the host name of `--advertise`.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct AdvertisedAddresses {
    pub host: String,
    pub bootstrap_servers: String,
    pub schema_registry_url: String,
    pub console_url: String,
    pub control_url: String,
}

impl DevCluster {
    /// Whether enough nodes are up to elect a controller.
    pub fn has_quorum(&self) -> bool {
        let is_up = |it: &&DevNode| matches!(it.state, NodeState::Starting | NodeState::Running);
        self.nodes.iter().filter(is_up).count() * 2 > self.nodes.len()
    }
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct DevNode {
    pub id: i32,
    pub state: NodeState,
    /// None while the node is stopped.
    pub pid: Option<u32>,
    /// The Kafka listener, as `HOST:PORT`.
    pub address: String,
    pub http_url: String,
    pub schema_registry_url: String,
}

#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    Starting,
    Running,
    Frozen,
    Stopped,
}

impl NodeState {
    pub fn name(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Running => "running",
            Self::Frozen => "frozen",
            Self::Stopped => "stopped",
        }
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum NodeAction {
    Kill,
    Freeze,
    Resume,
    Restart,
}

impl NodeAction {
    pub const ALL: [Self; 4] = [Self::Kill, Self::Freeze, Self::Resume, Self::Restart];

    /// The name of its route and of its command.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Freeze => "freeze",
            Self::Resume => "resume",
            Self::Restart => "restart",
        }
    }
}
