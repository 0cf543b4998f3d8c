//! A running deployment, as faults and workloads see it.

use std::collections::BTreeMap;
use std::io;

use tokio::runtime::Handle;

use crate::cluster::access::ClusterAccess;
use crate::cluster::members::NodeProcesses;
use crate::cluster::plan::{ClusterNode, NodeId};
use crate::cluster::store::ObjectStore;
use crate::cluster::watch::ClusterWatcher;
use crate::network::wires::VethNetwork;
use crate::volume::Volume;

/// Its processes end when it is dropped, or when the thread that started them exits.
#[derive(Debug)]
pub struct Deployment {
    /// The first cluster.
    pub members: NodeProcesses,
    pub mirror: Option<NodeProcesses>,
    /// Where copies of the first cluster's nodes can run, if the run needs them.
    pub copies: Vec<ClusterNode>,
    pub store: Option<ObjectStore>,
    /// The network namespaces, unless the nodes are on loopback.
    pub network: Option<VethNetwork>,
    /// The parts of the topology that are missing, each with the reason.
    pub unavailable: Vec<String>,
    /// Dropped after the nodes that use them.
    pub(super) volumes: BTreeMap<NodeId, Vec<Volume>>,
    pub(super) access: ClusterAccess,
    pub(super) mirror_access: Option<ClusterAccess>,
}

impl Deployment {
    /// Starts the store and the nodes that are not running.
    pub fn start_missing(&mut self) -> io::Result<()> {
        self.store.as_mut().map_or(Ok(()), ObjectStore::start)?;
        self.members.start_missing()?;
        self.mirror.as_mut().map_or(Ok(()), NodeProcesses::start_missing)
    }

    /// Starts a node unless it is running.
    pub fn restart(&mut self, id: NodeId) -> io::Result<()> {
        self.cluster_of(id).start(id)
    }

    pub fn kill(&mut self, id: NodeId) -> io::Result<()> {
        self.cluster_of(id).kill(id)
    }

    /// Sends SIGTERM to these nodes, and waits until they have exited.
    pub fn stop(&mut self, ids: &[NodeId]) -> io::Result<()> {
        self.members.stop(ids)?;
        self.mirror.as_mut().map_or(Ok(()), |mirror| mirror.stop(ids))
    }

    pub fn cluster_of(&mut self, id: NodeId) -> &mut NodeProcesses {
        self.mirror.as_mut().filter(|mirror| mirror.node(id).is_ok()).unwrap_or(&mut self.members)
    }

    /// Finds a node of either cluster.
    pub fn node(&self, id: NodeId) -> io::Result<&ClusterNode> {
        self.members.node(id).or_else(|error| self.mirror.as_ref().ok_or(error)?.node(id))
    }

    /// Returns the nodes of the first cluster.
    pub fn node_ids(&self) -> Vec<NodeId> {
        self.members.ids(|_| true)
    }

    pub fn broker_ids(&self) -> Vec<NodeId> {
        self.members.ids(|node| node.is_broker)
    }

    pub fn controller_ids(&self) -> Vec<NodeId> {
        self.members.ids(|node| node.is_controller)
    }

    /// Returns the volume of each data directory of a node, if it has volumes.
    pub fn volumes(&mut self, id: NodeId) -> &mut [Volume] {
        self.volumes.entry(id).or_default()
    }

    /// Returns the administrator's access to the first cluster.
    pub fn access(&self) -> ClusterAccess {
        self.access.clone()
    }

    pub fn mirror_access(&self) -> Option<ClusterAccess> {
        self.mirror_access.clone()
    }

    /// Starts polling the brokers of the first cluster about a topic.
    pub fn watch(&self, runtime: &Handle, topic: &str, slowdown: u32) -> ClusterWatcher {
        ClusterWatcher::begin(runtime, &self.access, self.members.nodes(), topic, slowdown)
    }

    /// Describes the OOM kills so far. No fault justifies one.
    pub fn oom_kills(&self) -> Vec<String> {
        let clusters = [&self.members].into_iter().chain(&self.mirror);
        let killed = clusters.flat_map(|it| it.ids(|node| it.has_run_out_of_memory(node.id)));
        killed
            .map(|id| format!("the kernel has killed node {} at its memory limit", id.0))
            .collect()
    }

    /// Runs `milena cluster health` on each cluster. Apache Kafka has no such check, and passes.
    pub fn check_health(&self) -> io::Result<()> {
        check_health(&self.members, &self.access)?;
        let mirror = self.mirror.as_ref().zip(self.mirror_access.as_ref());
        mirror.map_or(Ok(()), |(members, access)| check_health(members, access))
    }
}

pub(super) fn check_health(members: &NodeProcesses, access: &ClusterAccess) -> io::Result<()> {
    if members.options().broker.milena_binary().is_err() {
        return Ok(());
    }
    let [brokers, voters] = [access.broker_count(), members.voter_count()].map(|it| it.to_string());
    let health = ["cluster", "health", "--brokers", &brokers, "--voters", &voters];
    let Err(error) = access.administer(&health) else { return Ok(()) };
    let tolerated = if members.has_lowered_memory() {
        // The state that the nodes have stored may exceed their new limits.
        "nodes without memory for more client state"
    } else if error.to_string().contains("had the CA's key") {
        // A rotation after each removed voter would outlast the CA of running Java clients.
        "removed nodes with the key of the CA"
    } else {
        return Err(error);
    };
    let output = access.command(&health)?.arg("--json").output()?;
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let findings = report["findings"].as_array();
    let is_tolerated = findings.is_some_and(|all| all.iter().all(|it| it["kind"] == tolerated));
    if is_tolerated { Ok(()) } else { Err(error) }
}
