//! Starts and kills the processes of a cluster, and detects nodes that exit on their own.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io};

use parking_lot::Mutex;
use rustix::process::Signal;

use super::broker::BrokerProgram;
use super::clock;
use super::plan::{ClusterNode, NodeId};
use super::process::ChildProcess;
use super::properties::{self, QuorumKind};
use super::secure::{self, ClientIdentity};
use crate::{namespace, tool};

/// How long a node may take to exit after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(90);
const STOP_POLL: Duration = Duration::from_millis(5);

/// The process ids of the running nodes.
pub type NodePids = Arc<Mutex<BTreeMap<NodeId, u32>>>;

#[derive(Clone, Debug)]
pub struct LaunchOptions {
    pub broker: BrokerProgram,
    /// Its previous release, if nodes are rolled back.
    pub previous: Option<BrokerProgram>,
    /// How nodes find the metadata quorum.
    pub quorum: QuorumKind,
    /// Additional settings, as `KEY=VALUE`.
    pub settings: Vec<String>,
    /// The path of libfaketime, if clocks jump.
    pub clock_library: Option<PathBuf>,
    /// The identity of the clients, if the nodes run with `--secure`.
    pub secure: Option<ClientIdentity>,
    /// Whether each start gets a mount namespace of its own, as in a container.
    pub has_new_mounts: bool,
}

#[derive(Debug)]
pub struct NodeProcesses {
    options: LaunchOptions,
    nodes: Vec<ClusterNode>,
    /// An unused address, if nodes change their addresses.
    spare: Option<ClusterNode>,
    /// The nodes that start with the previous release.
    rolled_back: BTreeSet<NodeId>,
    running: BTreeMap<NodeId, ChildProcess>,
    /// Where the output of each node's latest process begins in its log.
    log_starts: BTreeMap<NodeId, usize>,
    ids: NodePids,
}

impl NodeProcesses {
    /// Writes the files that the nodes need, without starting them. All nodes start on the previous
    /// release if there is one, so that the cluster has that release's feature levels.
    pub fn prepare(
        options: LaunchOptions,
        nodes: Vec<ClusterNode>,
        spare: Option<ClusterNode>,
    ) -> io::Result<Self> {
        let rolled_back = nodes.iter().map(|node| node.id).collect();
        let (running, ids) = (BTreeMap::new(), NodePids::default());
        let members =
            Self { options, nodes, spare, rolled_back, running, log_starts: BTreeMap::new(), ids };
        for node in &members.nodes {
            fs::create_dir_all(&node.directory)?;
            members.write_settings(node)?;
            members.options.broker.format(node)?;
            clock::set_offset(node, 0)?;
        }
        Ok(members)
    }

    fn write_settings(&self, node: &ClusterNode) -> io::Result<()> {
        let secure = self.options.secure.as_ref();
        let own = if secure.is_some() { Vec::new() } else { self.options.broker.settings(node) };
        let more = [own, self.options.settings.clone()].concat();
        fs::write(
            node.properties(),
            properties::text(node, &self.nodes, self.options.quorum, secure, &more),
        )
    }

    pub fn node(&self, id: NodeId) -> io::Result<&ClusterNode> {
        let node = self.nodes.iter().find(|node| node.id == id);
        node.ok_or_else(|| io::Error::other(format!("no node {}", id.0)))
    }

    /// Chooses between the previous and the current release for the next start of a node.
    pub fn set_rolled_back(&mut self, id: NodeId, is_rolled_back: bool) {
        if is_rolled_back {
            self.rolled_back.insert(id);
        } else {
            self.rolled_back.remove(&id);
        }
    }

    /// Swaps the address of a stopped node with that of another one, or with the unused address.
    pub fn swap_addresses(&mut self, id: NodeId, other: Option<NodeId>) {
        let is_chosen = |node: &&mut ClusterNode| node.id == id || Some(node.id) == other;
        let mut chosen = self.nodes.iter_mut().filter(is_chosen).chain(&mut self.spare);
        if let (Some(first), Some(second)) = (chosen.next(), chosen.next()) {
            first.swap_addresses(second);
        }
    }

    /// Runs a `milena` command against the cluster.
    ///
    /// # Errors
    /// When it fails, with its output, or when the broker under test is not Milena.
    pub fn administer(&self, arguments: &[&str]) -> io::Result<()> {
        tool::run(&mut self.admin_command(arguments)?, "")
    }

    /// Builds the command that [`Self::administer`] runs.
    ///
    /// # Errors
    /// When the broker under test is not Milena.
    pub fn admin_command(&self, arguments: &[&str]) -> io::Result<Command> {
        let BrokerProgram::Milena { binary } = &self.options.broker else {
            return Err(io::Error::other("this fault needs `--broker milena`"));
        };
        let mut command = Command::new(binary);
        command.args(arguments).args(["-b", &self.bootstrap()]);
        Ok(command)
    }

    pub fn nodes(&self) -> &[ClusterNode] {
        &self.nodes
    }

    /// Returns a live view of the running nodes' process ids.
    pub fn pids(&self) -> NodePids {
        Arc::clone(&self.ids)
    }

    pub fn bootstrap(&self) -> String {
        let address = |node: &ClusterNode| node.client_address().to_string();
        self.nodes.iter().chain(&self.spare).map(address).collect::<Vec<_>>().join(",")
    }

    /// Starts a node unless it is running. The calling thread must outlive the node.
    pub fn start(&mut self, id: NodeId) -> io::Result<()> {
        let node = self.node(id)?;
        if self.running.contains_key(&id) {
            return Ok(());
        }
        self.write_settings(node)?;
        let previous = self.options.previous.as_ref().filter(|_| self.rolled_back.contains(&id));
        let mut command = previous.unwrap_or(&self.options.broker).command(node);
        if let (Some(_), BrokerProgram::Milena { binary }) =
            (&self.options.secure, &self.options.broker)
        {
            let others = self.nodes.iter().filter(|other| self.running.contains_key(&other.id));
            command.args(secure::arguments(binary, node, &others.collect::<Vec<_>>())?);
        }
        let command = match &self.options.clock_library {
            Some(library) => clock::with_own_clock(library, node, &command),
            None => command,
        };
        let command = match self.options.has_new_mounts {
            true => namespace::in_new_mounts(&command),
            false => command,
        };
        let command = match &node.network {
            Some(network) => namespace::inside(network, &command),
            None => command,
        };
        let log_start = fs::metadata(node.log()).map_or(0, |it| it.len() as usize);
        let process = ChildProcess::start(&command, &node.log())?;
        self.log_starts.insert(id, log_start);
        self.ids.lock().insert(id, process.id());
        self.running.insert(id, process);
        Ok(())
    }

    pub fn start_missing(&mut self) -> io::Result<()> {
        let mut ids: Vec<NodeId> = self.nodes.iter().map(|node| node.id).collect();
        // A secure node without data needs a token of the running cluster.
        let is_new = |node: &ClusterNode| !node.data().join("meta.properties").exists();
        ids.sort_by_key(|id| self.node(*id).is_ok_and(is_new));
        ids.into_iter().try_for_each(|id| self.start(id))
    }

    /// Kills a node with SIGKILL. A node that has exited on its own is left for
    /// [`Self::take_exited`] to report.
    pub fn kill(&mut self, id: NodeId) -> io::Result<()> {
        let Some(process) = self.running.get_mut(&id) else { return Ok(()) };
        if process.ended()?.is_some() {
            return Ok(());
        }
        process.kill()?;
        self.running.remove(&id);
        self.ids.lock().remove(&id);
        Ok(())
    }

    /// Sends SIGTERM to these nodes, and waits until they have exited. One that fails or hangs is
    /// left for [`Self::take_exited`] to report.
    pub fn stop(&mut self, ids: &[NodeId]) -> io::Result<()> {
        for id in ids {
            self.process(*id).map_or(Ok(()), ChildProcess::terminate)?;
        }
        let deadline = Instant::now() + STOP_TIMEOUT;
        for id in ids {
            let Some(process) = self.process(*id) else { continue };
            while process.ended()?.is_none() && Instant::now() < deadline {
                std::thread::sleep(STOP_POLL);
            }
            // A node that has only just started does not handle the signal yet.
            let is_clean =
                |it: ExitStatus| it.success() || it.signal() == Some(Signal::TERM.as_raw());
            match process.ended()? {
                Some(status) if is_clean(status) => self.forget(*id),
                Some(_) => {}
                None => process.kill()?,
            }
        }
        Ok(())
    }

    /// Drops the process of a node whose end is expected.
    pub fn forget(&mut self, id: NodeId) {
        self.running.remove(&id);
        self.ids.lock().remove(&id);
    }

    pub fn process(&mut self, id: NodeId) -> Option<&mut ChildProcess> {
        self.running.get_mut(&id)
    }

    /// Removes and returns the processes that exited on their own.
    pub fn take_exited(&mut self) -> io::Result<Vec<(NodeId, ExitStatus)>> {
        let mut ended = Vec::new();
        for (id, process) in &mut self.running {
            if let Some(status) = process.ended()? {
                ended.push((*id, status));
            }
        }
        for (id, _) in &ended {
            self.running.remove(id);
            self.ids.lock().remove(id);
        }
        Ok(ended)
    }

    /// Returns whether a node has exited deliberately, because a segment lacks journaled bytes.
    pub fn has_requested_replay(&self, id: NodeId, status: ExitStatus) -> bool {
        let log = self.node(id).and_then(|node| fs::read(node.log())).unwrap_or_default();
        let latest = self.log_starts.get(&id).and_then(|start| log.get(*start..));
        let text = String::from_utf8_lossy(latest.unwrap_or_default());
        status.code() == Some(1) && text.contains("which a restart restores from the journal")
    }

    /// Returns the last lines of a node's output.
    pub fn log_tail(&self, id: NodeId) -> String {
        const LINES: usize = 15;
        let Some(node) = self.nodes.iter().find(|node| node.id == id) else {
            return String::new();
        };
        let text = fs::read(node.log()).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(LINES)..].join("\n")
    }
}
