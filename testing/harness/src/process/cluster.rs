//! A multi-node cluster. Each node is a process with its own directory.

use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use bytes::Bytes;
use milena_protocol::api::alter_partition_reassignments::{
    AlterPartitionReassignmentsPartition, AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsTopic,
};
use milena_protocol::api::describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};
use milena_protocol::api::describe_quorum::{
    DescribeQuorumPartition, DescribeQuorumPartitionResponse, DescribeQuorumRequest,
    DescribeQuorumTopic,
};
use milena_protocol::api::metadata::{
    MetadataPartition, MetadataRequest, MetadataRequestTopic, MetadataTopic,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex};

use super::broker::{create_replicated, in_parallel, produce, software, until, until_some};
use super::new_mount::in_new_mount;
use super::small_disk::SmallDisk;
use super::{Connection, Process, moment, serve, with_small_topics};
use crate::background::Background;
use crate::binary::milena;
use crate::command::{CommandLine, milena_at, stdout};

pub use milena_programs::layout::{FindBy, NodeLayout};

/// Longer than the leader delays a request to become a voter while another voter change is in
/// progress.
const QUIET: Duration = Duration::from_secs(2);

/// A node of a cluster, running or stopped.
pub struct Node {
    pub id: i32,
    directory: tempfile::TempDir,
    settings: Vec<String>,
    /// The address of the node to join.
    join: Option<String>,
    process: Option<Process>,
}

/// A cluster of nodes that are both broker and controller, unless stated otherwise.
pub struct Cluster {
    pub nodes: Vec<Node>,
}

/// Finds `count` free ports.
pub fn free_ports(count: usize) -> Vec<u16> {
    milena_programs::ports::free_ports(count).expect("free ports")
}

impl Node {
    fn new(id: i32, mut settings: Vec<String>, more: &[&str]) -> Self {
        settings.extend(with_small_topics(more).into_iter().map(str::to_owned));
        let directory = tempfile::tempdir().expect("a directory");
        Self { id, directory, settings, join: None, process: None }
    }

    /// Creates a node that has no settings of a cluster.
    fn unconfigured(id: i32, join: Option<String>, more: &[&str]) -> Self {
        let mut node = Self { join, ..Self::new(id, Vec::new(), more) };
        if !more.iter().any(|setting| setting.starts_with("listeners=")) {
            node.settings.push(format!("listeners=PLAINTEXT://127.0.0.1:{}", free_ports(1)[0]));
        }
        node
    }

    pub fn is_up(&self) -> bool {
        self.process.is_some()
    }

    /// Returns the node's process. Panics if it is not running.
    pub fn process(&self) -> &Process {
        self.process.as_ref().expect("a running node")
    }

    pub fn connect(&self) -> Connection {
        self.process().connect()
    }

    /// Starts the node on its existing directory.
    pub fn start(&mut self) {
        self.launch(Command::new(milena()));
    }

    /// Starts the node in a new mount of its directory, as a container restart does.
    pub fn start_in_new_mount(&mut self) {
        self.launch(in_new_mount(milena()));
    }

    /// Starts the node with its data directory on a small disk instead.
    pub fn start_on(&mut self, disk: &SmallDisk) {
        let settings: Vec<&str> = self.settings.iter().map(String::as_str).collect();
        let directory = disk.path().join("data");
        self.process = Some(Process::launch(disk.command(milena()), &directory, &settings));
    }

    /// Adds a setting to later starts.
    pub fn set(&mut self, setting: String) {
        self.settings.push(setting);
    }

    /// Starts the node with a command whose last word is the binary.
    pub fn launch(&mut self, mut command: Command) {
        let settings: Vec<&str> = self.settings.iter().map(String::as_str).collect();
        if let Some(server) = &self.join {
            command.env("MILENA_JOIN", server);
        }
        self.process = Some(Process::launch(command, self.directory.path(), &settings));
    }

    /// Starts the node without waiting for it to serve.
    pub fn spawn(&self) -> Background {
        let settings: Vec<&str> = self.settings.iter().map(String::as_str).collect();
        let join = self.join.iter().map(|server| ("MILENA_JOIN", server));
        Background::spawn(serve(self.directory(), &settings).envs(join))
    }

    /// Kills the node and starts it again.
    pub fn restart(&mut self) {
        self.kill();
        self.start();
    }

    /// Omits the address to join from later starts.
    pub fn forget_join_address(&mut self) {
        self.join = None;
    }

    /// Returns the data directory.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Returns the node's address, even while it is stopped.
    pub fn address(&self) -> String {
        let named =
            |setting: &String| Some(setting.strip_prefix("listeners=PLAINTEXT://")?.to_owned());
        self.settings.iter().find_map(named).expect("a node with a port of its own")
    }

    /// Returns whether the node is configured to become a voter, now or at its next start.
    pub fn wants_vote(&self) -> bool {
        let found = std::fs::read_to_string(self.directory().join("bootstrap-servers"));
        found.is_ok_and(|found| found.contains("wants.vote=true"))
    }

    /// Pauses the node with SIGSTOP. Dropping the returned process kills it.
    pub fn pause(&mut self) -> Process {
        let process = self.process.take().expect("a running node");
        process.pause();
        process
    }

    /// Kills the node with SIGKILL.
    pub fn kill(&mut self) {
        self.process.take().expect("a running node").kill();
    }

    /// Stops the node with SIGTERM, so that it hands over leadership before it exits.
    pub fn stop(&mut self) -> ExitStatus {
        self.process.take().expect("a running node").stop()
    }
}

impl Cluster {
    /// Starts this many nodes, all brokers and voters, with additional settings.
    pub fn start(count: usize, more: &[&str]) -> Self {
        Self::start_in(&std::env::temp_dir(), count, more)
    }

    /// As [`Self::start`], with the data directories below `parent`.
    pub fn start_in(parent: &Path, count: usize, more: &[&str]) -> Self {
        let mut cluster = Self::stopped(parent, count, more);
        cluster.start_all();
        cluster
    }

    /// As [`Self::start_in`], without starting the nodes.
    pub fn stopped(parent: &Path, count: usize, more: &[&str]) -> Self {
        let layouts = NodeLayout::on_loopback(1..=count, 1..=count).expect("free ports");
        let voters = FindBy::Voters.setting_for(&layouts);
        let node = |layout: &NodeLayout| Node {
            directory: tempfile::tempdir_in(parent).expect("a directory"),
            ..Node::new(layout.id, layout.settings(&[&voters]), more)
        };
        Self { nodes: layouts.iter().map(node).collect() }
    }

    /// As [`Self::start`], and waits until every broker knows all others.
    pub fn live(count: usize, more: &[&str]) -> Self {
        let cluster = Self::start(count, more);
        cluster.until_live(&Vec::from_iter(1..=count as i32));
        cluster
    }

    /// Starts one node, lets others join it, and waits until all are voters.
    pub fn grown(count: usize, more: &[&str]) -> Self {
        let mut cluster = Self::alone(more);
        cluster.grow(count - 1, more);
        cluster.until_voters(&Vec::from_iter(1..=count as i32));
        cluster
    }

    /// Starts controller-only and broker-only nodes; the brokers get the higher ids. Brokers find
    /// the quorum by `key`.
    pub fn split(controllers: usize, brokers: usize, key: FindBy, more: &[&str]) -> Self {
        let brokers = controllers + 1..=controllers + brokers;
        let layouts = NodeLayout::on_loopback(brokers, 1..=controllers).expect("free ports");
        let node = |layout: &NodeLayout| {
            let key = if layout.controller.is_some() { FindBy::Voters } else { key };
            Node::new(layout.id, layout.settings(&[&key.setting_for(&layouts)]), more)
        };
        let mut cluster = Self { nodes: layouts.iter().map(node).collect() };
        cluster.start_all();
        cluster
    }

    /// Creates stopped nodes that all list each other as the controllers.
    pub fn listed(count: usize, more: &[&str]) -> Self {
        Self::partly_listed(count, count, more)
    }

    /// Like [`Self::listed`], but the list has only the first nodes.
    pub fn partly_listed(count: usize, listed: usize, more: &[&str]) -> Self {
        let layouts = NodeLayout::on_loopback(1..=count, 1..=count).expect("free ports");
        let servers = FindBy::BootstrapServers.setting_for(&layouts[..listed]);
        let servers = servers.replace("127.0.0.1", "localhost");
        let node = |layout: &NodeLayout| Node::new(layout.id, layout.settings(&[&servers]), more);
        Self { nodes: layouts.iter().map(node).collect() }
    }

    /// Starts one node without even an id, which others can join without its restart.
    pub fn alone(more: &[&str]) -> Self {
        let settings = [&["milena.allow.unnamed.voters=true"], more].concat();
        let mut cluster = Self { nodes: vec![Node::unconfigured(1, None, &settings)] };
        cluster.start_all();
        cluster
    }

    /// Adds nodes that know only an address to join. Starts them at the same time and waits until
    /// all have joined. They get the next ids in any order.
    pub fn grow(&mut self, count: usize, more: &[&str]) {
        let server = self.up().next().expect("a running node").address();
        let known = self.nodes.len() as i32;
        let ids = (1..=count as i32).map(|place| known + place);
        self.nodes.extend(ids.map(|id| Node::unconfigured(id, Some(server.clone()), more)));
        self.start_all();
        for node in self.nodes.iter_mut().skip(known as usize) {
            let meta = std::fs::read_to_string(node.directory().join("meta.properties"));
            let meta = meta.expect("a directory in use");
            let id = meta.lines().find_map(|line| line.strip_prefix("node.id="));
            node.id = id.and_then(|id| id.parse().ok()).expect("an id");
        }
        self.until_live(&sorted_ids(self.nodes.iter().map(|node| NodeId(node.id))));
    }

    /// Adds controller-only nodes with an id and an address to join.
    pub fn grow_controllers(&mut self, count: usize) {
        let server = self.brokers().next().expect("a running broker").address();
        let known = self.nodes.len() as i32;
        self.nodes.extend((known + 1..=known + count as i32).map(|id| {
            let id_setting = format!("node.id={id}");
            let settings = ["process.roles=controller", &id_setting];
            Node::unconfigured(id, Some(server.clone()), &settings)
        }));
        self.start_all();
    }

    /// Waits until every running node sees exactly these voters, and the voters know that their
    /// membership is permanent.
    pub fn until_voters(&self, ids: &[i32]) {
        for node in self.up() {
            let mut connection = node.connect();
            until("the voters", || voters(&mut connection) == ids);
        }
        until("they stay", || self.are_settled(ids));
    }

    /// Returns whether none of these nodes is running and still trying to become a voter.
    fn are_settled(&self, ids: &[i32]) -> bool {
        !self.up().any(|node| ids.contains(&node.id) && node.wants_vote())
    }

    /// Waits until there are at least `least` voters and the set is stable, then returns it.
    pub fn settled_voters(&self, least: usize) -> Vec<i32> {
        let mut connection = self.connect();
        let (mut known, mut since): (Vec<i32>, _) = (Vec::new(), Instant::now());
        until("the same voters for a while", || {
            let now = voters(&mut connection);
            if now.len() < least || now != known || !self.are_settled(&now) {
                (known, since) = (now, Instant::now());
            }
            since.elapsed() >= QUIET
        });
        known
    }

    /// Starts all stopped nodes at the same time, because none of them can start alone.
    pub fn start_all(&mut self) {
        in_parallel(self.nodes.iter_mut().filter(|node| !node.is_up()), Node::start);
    }

    pub fn kill_all(&mut self) {
        self.nodes.iter_mut().filter(|node| node.is_up()).for_each(Node::kill);
    }

    /// Starts these nodes at the same time, each in a new mount.
    pub fn start_in_new_mounts(&mut self, ids: &[i32]) {
        let nodes = self.nodes.iter_mut().filter(|node| ids.contains(&node.id));
        in_parallel(nodes, Node::start_in_new_mount);
    }

    /// Starts these nodes in turn, with a pause in between. Returns once all serve.
    pub fn start_in_turn(&mut self, ids: &[i32], pause: Duration) {
        let mut turns: Vec<(usize, &mut Node)> = self
            .nodes
            .iter_mut()
            .filter_map(|node| Some((ids.iter().position(|id| *id == node.id)?, node)))
            .collect();
        turns.sort_by_key(|(turn, _)| *turn);
        std::thread::scope(|scope| {
            for (_, node) in turns {
                scope.spawn(|| node.start());
                moment(pause);
            }
        });
    }

    /// Starts all nodes at the same time, and kills each after its own delay.
    pub fn interrupt_all(&mut self, moments: &[Duration]) {
        std::thread::scope(|scope| {
            for (node, after) in self.nodes.iter().zip(moments) {
                let settings: Vec<&str> = node.settings.iter().map(String::as_str).collect();
                scope.spawn(move || Process::interrupted(node.directory(), &settings, *after));
            }
        });
    }

    /// Returns the node with this id.
    pub fn node(&mut self, id: i32) -> &mut Node {
        self.nodes.iter_mut().find(|node| node.id == id).expect("a node of the cluster")
    }

    /// Returns the running brokers.
    pub fn brokers(&self) -> impl Iterator<Item = &Node> {
        let is_no_broker = |setting: &String| setting == "process.roles=controller";
        self.up().filter(move |node| !node.settings.iter().any(is_no_broker))
    }

    /// Returns the running nodes.
    pub fn up(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_up())
    }

    /// Connects to a running broker.
    pub fn connect(&self) -> Connection {
        self.brokers().next().expect("a running broker").connect()
    }

    /// Waits for a live active controller and returns its node id.
    pub fn controller(&self) -> i32 {
        until_some("an active controller", || {
            let id = quorum(&mut self.connect()).leader_id.0;
            self.up().any(|node| node.id == id).then_some(id)
        })
    }

    /// Waits until every running broker sees exactly these live brokers.
    pub fn until_live(&self, ids: &[i32]) {
        for node in self.brokers() {
            let mut connection = node.connect();
            until("the live brokers", || {
                sorted_ids(describe(&mut connection).brokers.iter().map(|it| it.broker_id)) == ids
            });
        }
    }

    /// Returns the address of a running broker.
    pub fn address(&self) -> &str {
        &self.brokers().next().expect("a running broker").process().address
    }

    /// Creates a topic, and waits until every broker knows it.
    #[track_caller]
    pub fn create(&self, name: &str, partitions: i32, replicas: i16, configs: &[(&str, &str)]) {
        let code = create_replicated(&mut self.connect(), name, partitions, replicas, configs);
        assert_eq!(code, ErrorCode::NONE, "{name}");
        self.until_known(name);
    }

    /// As [`Self::create`], with retries for a cluster that may have no active controller yet.
    pub fn until_created(
        &self,
        name: &str,
        partitions: i32,
        replicas: i16,
        configs: &[(&str, &str)],
    ) {
        until("the topic is created", || {
            let code = create_replicated(&mut self.connect(), name, partitions, replicas, configs);
            matches!(code, ErrorCode::NONE | ErrorCode::TOPIC_ALREADY_EXISTS)
        });
        self.until_known(name);
    }

    pub fn until_known(&self, name: &str) {
        for mut connection in self.brokers().map(Node::connect) {
            until("the topic is known", || topic(&mut connection, name).error_code.is_none());
        }
    }

    /// Waits until every running broker has applied all metadata changes that were acknowledged so
    /// far. A response only implies that for the active controller. No node may be paused.
    pub fn until_propagated(&self) {
        // The epoch of the features is the offset of the node's metadata.
        let offset =
            |node: &Node| node.connect().ask(&software("test", "1"), 4).finalized_features_epoch;
        let newest = self.up().map(offset).max().expect("a running node");
        for node in self.brokers() {
            until("the newest metadata", || offset(node) >= newest);
        }
    }

    /// Returns the partitions of a topic, as a running broker sees them.
    pub fn partitions(&self, name: &str) -> Vec<MetadataPartition> {
        topic(&mut self.connect(), name).partitions
    }

    /// Returns the sorted replicas of each partition of a topic.
    pub fn replicas(&self, name: &str) -> Vec<Vec<i32>> {
        self.partitions(name).into_iter().map(|it| sorted_ids(it.replica_nodes)).collect()
    }

    /// Returns partition 0 of a topic, or one without replicas if the topic is unknown.
    pub fn partition(&self, name: &str) -> MetadataPartition {
        self.partitions(name).into_iter().next().unwrap_or_default()
    }

    /// Waits until every broker sees this many in-sync replicas in each partition of a topic.
    pub fn until_in_sync(&self, name: &str, count: usize) {
        for mut connection in self.brokers().map(Node::connect) {
            until(&format!("{count} in-sync replicas of {name}"), || {
                let partitions = topic(&mut connection, name).partitions;
                !partitions.is_empty() && partitions.iter().all(|it| it.isr_nodes.len() == count)
            });
        }
    }

    /// Starts a reassignment of partition 0 of a topic.
    pub fn reassign(&self, name: &str, replicas: &[i32]) {
        let partition = AlterPartitionReassignmentsPartition {
            partition_index: PartitionIndex(0),
            replicas: Some(replicas.iter().copied().map(NodeId).collect()),
        };
        let topic =
            AlterPartitionReassignmentsTopic { name: name.into(), partitions: vec![partition] };
        let request = AlterPartitionReassignmentsRequest {
            timeout_ms: 10_000,
            topics: vec![topic],
            ..Default::default()
        };
        let response = self.connect().ask(&request, 0);
        assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::NONE);
    }

    /// Waits until a running node leads partition 0 of a topic.
    pub fn leader(&self, name: &str) -> &Node {
        until_some("a running leader", || {
            let id = self.partition(name).leader_id;
            self.up().find(|node| node.id == id.0)
        })
    }

    /// Produces to partition 0 with `acks=all` until it is acknowledged, and returns the offset.
    pub fn write(&self, name: &str, batch: Bytes) -> i64 {
        until_some("an acknowledgement", || {
            let response = produce(&mut self.leader(name).connect(), name, batch.clone(), -1);
            response.error_code.is_none().then_some(response.base_offset.0)
        })
    }

    pub fn until_healthy(&self) {
        self.until_success("cluster health");
    }

    /// Waits until the health check fails with this text.
    pub fn until_reported(&self, text: &str) {
        self.until_outcome("cluster health --json", |it| {
            !it.status.success() && stdout(it).contains(text)
        });
    }
}

impl CommandLine for Cluster {
    fn command(&self, line: &str) -> Command {
        milena_at(self.address(), line)
    }
}

/// Builds `controller.quorum.voters` from these addresses, with ids starting at 1.
pub fn voters_setting(addresses: impl IntoIterator<Item = String>) -> String {
    FindBy::Voters.setting((1..).zip(addresses))
}

pub fn sorted_ids(ids: impl IntoIterator<Item = NodeId>) -> Vec<i32> {
    let mut ids: Vec<i32> = ids.into_iter().map(|id| id.0).collect();
    ids.sort_unstable();
    ids
}

/// Returns the sorted ids of the metadata quorum's voters.
pub fn voters(connection: &mut Connection) -> Vec<i32> {
    sorted_ids(quorum(connection).current_voters.iter().map(|it| it.replica_id))
}

/// Describes the cluster as a node sees it.
pub fn describe(connection: &mut Connection) -> DescribeClusterResponse {
    connection.ask(&DescribeClusterRequest::default(), 1)
}

/// Describes the metadata quorum as its leader sees it.
pub fn quorum(connection: &mut Connection) -> DescribeQuorumPartitionResponse {
    let partition = DescribeQuorumPartition { partition_index: PartitionIndex(0) };
    let topic = DescribeQuorumTopic {
        topic_name: "__cluster_metadata".into(),
        partitions: vec![partition],
    };
    let request = DescribeQuorumRequest { topics: vec![topic] };
    let response = connection.ask(&request, 2);
    response.topics.into_iter().flat_map(|topic| topic.partitions).next().unwrap_or_default()
}

/// Returns a node's metadata for a topic, creating the topic if it is missing.
pub fn made(connection: &mut Connection, name: &str) -> MetadataTopic {
    ask_for(connection, name, true)
}

/// Returns a node's metadata for a topic.
pub fn topic(connection: &mut Connection, name: &str) -> MetadataTopic {
    ask_for(connection, name, false)
}

fn ask_for(connection: &mut Connection, name: &str, may_make: bool) -> MetadataTopic {
    connection.ask(&metadata_request([name], may_make), 12).topics.remove(0)
}

pub fn metadata_request(
    names: impl IntoIterator<Item = impl AsRef<str>>,
    allow_auto_topic_creation: bool,
) -> MetadataRequest {
    let names = names.into_iter().map(|name| Some(name.as_ref().into()));
    let topics = names.map(|name| MetadataRequestTopic { name, ..Default::default() }).collect();
    MetadataRequest { topics: Some(topics), allow_auto_topic_creation, ..Default::default() }
}
