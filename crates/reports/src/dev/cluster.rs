//! The addresses and states of the nodes of `milena dev`.

use serde::{Deserialize, Serialize};

/// The line that `milena dev --json` prints.
#[derive(Clone, Debug, Serialize)]
pub struct DevCluster {
    /// The Kafka addresses of all nodes, separated by commas.
    pub bootstrap_servers: String,
    /// The schema registry of the first node.
    pub schema_registry_url: String,
    /// The console of the first node.
    pub console_url: String,
    /// The server that injects faults.
    pub control_url: String,
    pub directory: String,
    pub nodes: Vec<DevNode>,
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
