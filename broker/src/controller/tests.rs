//! Drivers of one quorum on real directories, with a list of messages as their network.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::configs::StaticValues;
use milena_cluster::controller::ControllerDecision;
use milena_cluster::metadata::image::ConfigResource;
use milena_cluster::quorum::{
    CorrelationId, QuorumEnvelope, QuorumMessage, QuorumRequest, QuorumResponse, QuorumTimeouts,
    ReplicaKey, ResponseBody, SnapshotRetention, Voter,
};
use milena_cluster::wire::{WireContext, WireMessage};
use milena_protocol::ids::{NodeId, Offset, Timestamp, Uuid};
use milena_protocol::metadata_record::{MetadataRecord, TopicRecord};
use milena_runtime::system::environment::NodeEnvironment;
use milena_storage::{DirectoryOptions, LogDirectory, RealDisk};
use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::metadata_log::DIRECTORY;
use super::{
    AppendTiming, ControllerDriver, OutgoingRequest, RestoreOptions, SnapshotRules, restore,
};

/// The timeout of any wait in these tests.
const TIMEOUT: Duration = Duration::from_secs(60);
/// How far the clock advances in each turn.
const TURN: Duration = Duration::from_millis(1);
const NODES: i32 = 3;

type SharedMailbox = Arc<Mutex<VecDeque<(NodeId, OutgoingRequest)>>>;

/// A delivered request that awaits its response.
struct UnderWay {
    requester: NodeId,
    requested: NodeId,
    correlation: CorrelationId,
    response: oneshot::Receiver<QuorumResponse>,
}

/// Drivers and the messages between them.
struct DriverCluster {
    root: tempfile::TempDir,
    /// The bytes after which a snapshot is written.
    snapshot_bytes: u64,
    drivers: BTreeMap<NodeId, ControllerDriver>,
    mailbox: SharedMailbox,
    /// Delivered requests that await a response.
    calls: Vec<UnderWay>,
    /// Nodes whose messages are lost.
    cut_off: BTreeSet<NodeId>,
    topics: u128,
    /// Its paused clock is that of the drivers, so a slow sync causes no election.
    clock: Runtime,
}

fn key(node: NodeId) -> ReplicaKey {
    // Configured voters' directories are unknown.
    ReplicaKey { id: node, directory_id: Uuid::ZERO }
}

fn nodes() -> impl Iterator<Item = NodeId> {
    (1..=NODES).map(NodeId)
}

impl DriverCluster {
    fn new(snapshot_bytes: u64) -> Self {
        Self {
            root: tempfile::tempdir().unwrap(),
            snapshot_bytes,
            drivers: BTreeMap::new(),
            mailbox: SharedMailbox::default(),
            calls: Vec::new(),
            cut_off: BTreeSet::new(),
            topics: 0,
            clock: Builder::new_current_thread().enable_time().start_paused(true).build().unwrap(),
        }
    }

    fn path(&self, node: NodeId) -> PathBuf {
        self.root.path().join(node.to_string())
    }

    fn metadata_directory(&self, node: NodeId) -> PathBuf {
        self.path(node).join(DIRECTORY)
    }

    /// Kills a node that does not lead, and deletes its directory.
    fn wipe_follower(&mut self) -> NodeId {
        let leader = self.leader();
        let follower = nodes().find(|node| *node != leader).unwrap();
        self.drivers.remove(&follower);
        std::fs::remove_dir_all(self.path(follower)).unwrap();
        follower
    }

    fn start(&mut self, node: NodeId) {
        let _clock = self.clock.enter();
        let path = self.path(node);
        std::fs::create_dir_all(&path).unwrap();
        let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(node) };
        let directory = LogDirectory::open(&path, options, Arc::new(RealDisk)).unwrap();
        let options = RestoreOptions {
            node,
            cluster_id: "cluster",
            directory: &directory,
            segment_bytes: 1 << 20,
            segment_span: Duration::MAX,
            me: Voter::bare(ReplicaKey { id: node, directory_id: directory.id() }),
            voters: nodes().map(|node| Voter::bare(key(node))).collect(),
            timing: QuorumTimeouts {
                election_timeout: Duration::from_millis(150),
                fetch_timeout: Duration::from_millis(300),
                request_timeout: Duration::from_millis(200),
                retry_backoff: Duration::from_millis(5),
                fetch_max_wait: Duration::from_millis(20),
                ..QuorumTimeouts::default()
            },
            seed: node.0 as u64,
            static_values: &StaticValues::default(),
            bootstrap_count: 0,
            rules: SnapshotRules {
                max_bytes: self.snapshot_bytes,
                max_interval: Some(Duration::from_secs(3600)),
                retention: SnapshotRetention::default(),
            },
            append_timing: AppendTiming::default(),
            clock: || Timestamp(1_000),
            machine: NodeEnvironment::real(),
        };
        let mut driver = restore(options).unwrap();
        let mailbox = Arc::clone(&self.mailbox);
        driver.connect(Box::new(move |request| mailbox.lock().push_back((node, request))));
        driver.begin().unwrap();
        self.drivers.insert(node, driver);
    }

    /// Steps all drivers, and delivers all messages.
    fn turn(&mut self) {
        self.clock.block_on(tokio::time::advance(TURN));
        let clock = self.clock.handle().clone();
        let _clock = clock.enter();
        for driver in self.drivers.values_mut() {
            driver.tick().unwrap();
            driver.commit().unwrap();
            driver.snapshot_if_due().unwrap();
        }
        let sent: Vec<(NodeId, OutgoingRequest)> = self.mailbox.lock().drain(..).collect();
        for (from, outgoing) in sent {
            self.deliver(from, outgoing);
        }
        self.respond();
    }

    fn is_lost(&self, one: NodeId, other: NodeId) -> bool {
        self.cut_off.contains(&one) || self.cut_off.contains(&other)
    }

    fn deliver(&mut self, requester: NodeId, outgoing: OutgoingRequest) {
        let OutgoingRequest { to: requested, correlation, request, .. } = outgoing;
        if self.is_lost(requester, requested) {
            return;
        }
        if let Some(driver) = self.drivers.get_mut(&requested) {
            let (sender, response) = oneshot::channel();
            driver.on_request(carried(&request), sender).unwrap();
            self.calls.push(UnderWay { requester, requested, correlation, response });
        }
    }

    /// Delivers the responses that are ready.
    fn respond(&mut self) {
        for mut call in std::mem::take(&mut self.calls) {
            match call.response.try_recv() {
                Err(TryRecvError::Empty) => self.calls.push(call),
                Err(TryRecvError::Closed) => {}
                Ok(_) if self.is_lost(call.requester, call.requested) => {}
                Ok(response) => {
                    let message = QuorumMessage::Response(carried_response(&response));
                    let (peer, correlation) = (call.requested, call.correlation);
                    if let Some(driver) = self.drivers.get_mut(&call.requester) {
                        driver.on_response(QuorumEnvelope { peer, correlation, message }).unwrap();
                    }
                }
            }
        }
    }

    /// Steps until the condition holds.
    fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        let mut waited = Duration::ZERO;
        while !holds(self) {
            assert!(waited < TIMEOUT, "never came: {what}");
            self.turn();
            waited += TURN;
        }
    }

    /// Waits for a leader that is not partitioned from the others.
    fn leader(&mut self) -> NodeId {
        let leads = |cluster: &Self| {
            let mut received =
                cluster.drivers.iter().filter(|(id, _)| !cluster.cut_off.contains(id));
            received.find(|(_, driver)| driver.is_leading()).map(|(id, _)| *id)
        };
        self.until("a leader", |cluster| leads(cluster).is_some());
        leads(self).unwrap()
    }

    /// Creates a topic on a node and returns its id.
    fn decide(&mut self, node: NodeId) -> Uuid {
        let _clock = self.clock.enter();
        self.topics += 1;
        let topic_id = Uuid::from_u128(self.topics << 64);
        let record = TopicRecord { name: format!("topic-{}", self.topics).into(), topic_id };
        let records = vec![MetadataRecord::from(record)];
        let driver = self.drivers.get_mut(&node).unwrap();
        driver.decide(|_| ControllerDecision { records, response: () }).unwrap();
        topic_id
    }

    fn has(&self, node: NodeId, topic: Uuid) -> bool {
        self.drivers[&node].image().topic_by_id(topic).is_some()
    }

    /// Waits until all nodes have committed the same metadata, and their controllers agree with it.
    fn agree(&mut self) {
        self.until("all nodes agree", |cluster| {
            let mut images = cluster.drivers.values().map(|driver| driver.image());
            let first = images.next().unwrap();
            images.all(|image| image == first)
                && cluster.drivers.values().all(|it| *it.controller().image() == **it.image())
        });
        self.drivers.values().for_each(|driver| driver.controller().check_invariants());
    }
}

/// Round-trips a request through its wire format.
fn carried(request: &QuorumRequest) -> QuorumRequest {
    fn over<M: WireMessage>(message: &M) -> M {
        let Ok(arrived) = M::from_api_request(message.to_api_request(&link()), &link()) else {
            panic!("members understand each other's requests")
        };
        arrived
    }
    match request {
        QuorumRequest::Vote(it) => QuorumRequest::Vote(over(it)),
        QuorumRequest::BeginQuorumEpoch(it) => QuorumRequest::BeginQuorumEpoch(over(it)),
        QuorumRequest::EndQuorumEpoch(it) => QuorumRequest::EndQuorumEpoch(over(it)),
        QuorumRequest::Fetch(it) => QuorumRequest::Fetch(over(it)),
        QuorumRequest::FetchSnapshot(it) => QuorumRequest::FetchSnapshot(over(it)),
        QuorumRequest::UpdateVoter(it) => QuorumRequest::UpdateVoter(over(it)),
        other => panic!("members do not send {other:?}"),
    }
}

/// Round-trips a response through its wire format.
fn carried_response(response: &QuorumResponse) -> QuorumResponse {
    use milena_cluster::quorum as q;
    fn over<M: WireMessage>(response: &QuorumResponse) -> QuorumResponse {
        M::from_api_response(M::to_api_response(response, &link()), &link()).unwrap()
    }
    match response.body {
        ResponseBody::Vote { .. } => over::<q::VoteRequest>(response),
        ResponseBody::BeginQuorumEpoch => over::<q::BeginQuorumEpochRequest>(response),
        ResponseBody::EndQuorumEpoch => over::<q::EndQuorumEpochRequest>(response),
        ResponseBody::Fetch(_) => over::<q::FetchRequest>(response),
        ResponseBody::FetchSnapshot(_) => over::<q::FetchSnapshotRequest>(response),
        _ => response.clone(),
    }
}

fn link() -> WireContext {
    WireContext { cluster_id: "cluster".into(), listener: "CONTROLLER".into() }
}

#[test]
fn all_nodes_learn_what_the_leader_decides() {
    let mut cluster = DriverCluster::new(u64::MAX);
    nodes().for_each(|node| cluster.start(node));
    let leader = cluster.leader();
    let topic = cluster.decide(leader);
    assert!(!cluster.has(leader, topic), "it is not committed yet");
    cluster.until("it is committed", |cluster| nodes().all(|node| cluster.has(node, topic)));
    cluster.agree();
}

/// Committed metadata survives its leader, and uncommitted metadata does not come back.
#[test]
fn an_isolated_leader_loses_its_uncommitted_records() {
    let mut cluster = DriverCluster::new(u64::MAX);
    nodes().for_each(|node| cluster.start(node));
    let old = cluster.leader();
    let kept = cluster.decide(old);
    cluster.until("it is committed", |cluster| nodes().all(|node| cluster.has(node, kept)));
    cluster.cut_off.insert(old);
    let lost = cluster.decide(old);
    let new = cluster.leader();
    assert_ne!(new, old);
    let next = cluster.decide(new);
    cluster.until("it is committed", |cluster| cluster.has(new, next));
    assert!(!cluster.has(old, lost) && !cluster.has(old, next));
    cluster.cut_off.clear();
    cluster.agree();
    for node in nodes() {
        assert!(cluster.has(node, kept) && cluster.has(node, next) && !cluster.has(node, lost));
    }
}

#[test]
fn a_node_that_was_down_catches_up() {
    let mut cluster = DriverCluster::new(u64::MAX);
    nodes().for_each(|node| cluster.start(node));
    let leader = cluster.leader();
    let before = cluster.decide(leader);
    cluster.until("it is committed", |cluster| nodes().all(|node| cluster.has(node, before)));
    cluster.drivers.remove(&leader);
    let next = cluster.leader();
    let meanwhile = cluster.decide(next);
    cluster.until("it is committed", |cluster| cluster.has(next, meanwhile));
    cluster.start(leader);
    assert!(!cluster.has(leader, before), "the quorum has not said yet that it is committed");
    cluster.agree();
    assert!(cluster.has(leader, before) && cluster.has(leader, meanwhile));
}

#[test]
fn a_late_node_gets_a_snapshot_for_the_trimmed_log() {
    let mut cluster = DriverCluster::new(1_000);
    nodes().for_each(|node| cluster.start(node));
    let late = cluster.wipe_follower();
    let leader = cluster.leader();
    let topics: Vec<Uuid> = (0..100).map(|_| cluster.decide(leader)).collect();
    cluster.until("all are committed", |cluster| cluster.has(leader, topics[99]));
    cluster.until("a snapshot", |cluster| !checkpoints(cluster, leader).is_empty());
    cluster.start(late);
    cluster.agree();
    assert!(topics.iter().all(|topic| cluster.has(late, *topic)));
    assert!(!checkpoints(&cluster, late).is_empty(), "it came as a snapshot");
    // It is still there after a kill.
    cluster.drivers.remove(&late);
    cluster.start(late);
    assert!(cluster.drivers[&late].image().offset() > Offset(50));
    cluster.agree();
}

/// A node that is killed right after receiving a snapshot can still start.
#[test]
fn a_snapshot_without_its_log_is_enough_to_start() {
    let mut cluster = DriverCluster::new(1_000);
    nodes().for_each(|node| cluster.start(node));
    let leader = cluster.leader();
    let topics: Vec<Uuid> = (0..100).map(|_| cluster.decide(leader)).collect();
    let victim = nodes().find(|node| *node != leader).unwrap();
    cluster.until("all are committed", |cluster| cluster.has(victim, topics[99]));
    cluster.until("a snapshot", |cluster| !checkpoints(cluster, leader).is_empty());
    cluster.drivers.remove(&victim);
    std::fs::remove_dir_all(cluster.path(victim)).unwrap();
    let directory = cluster.metadata_directory(victim);
    std::fs::create_dir_all(&directory).unwrap();
    let newest = checkpoints(&cluster, leader).pop().unwrap();
    std::fs::copy(&newest, directory.join(newest.file_name().unwrap())).unwrap();
    cluster.start(victim);
    assert!(cluster.drivers[&victim].image().offset() > Offset(0), "the snapshot was read");
    cluster.agree();
    assert!(topics.iter().all(|topic| cluster.has(victim, *topic)));
}

/// Users and feature levels from `kafka-storage format` are kept, and reach nodes whose directories
/// it did not format.
#[test]
fn a_cluster_begins_as_its_directory_was_formatted() {
    let by_43 = include_bytes!("../../tests/fixtures/formatted-by-kafka-4.3.checkpoint");
    let by_44 = include_bytes!("../../tests/fixtures/formatted-by-kafka-4.4.checkpoint");
    let first_snapshot = format!("{DIRECTORY}/00000000000000000000-0000000000.checkpoint");
    for (file, name, metadata_version) in
        [(&by_43[..], "bootstrap.checkpoint", 30), (&by_44[..], &first_snapshot, 33)]
    {
        let mut cluster = DriverCluster::new(1 << 20);
        for node in nodes() {
            std::fs::create_dir_all(cluster.metadata_directory(node)).unwrap();
            std::fs::write(cluster.path(node).join(name), file).unwrap();
            cluster.start(node);
        }
        let unformatted = cluster.wipe_follower();
        cluster.start(unformatted);
        cluster.until("it knows the user", |cluster| {
            cluster.drivers[&unformatted].image().credentials_of("alice").next().is_some()
        });
        cluster.agree();
        let image = cluster.drivers[&unformatted].image();
        assert_eq!(image.feature("metadata.version"), metadata_version);
        assert_eq!(image.feature("transaction.version"), 1, "the tool was told so");
        let minimum = image.config_entry(ConfigResource::BROKER, "", "min.insync.replicas");
        assert!(minimum.is_some(), "eligible leaders require it");
    }
}

/// The snapshots of a node, oldest first.
fn checkpoints(cluster: &DriverCluster, node: NodeId) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(cluster.metadata_directory(node)).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    let mut found: Vec<PathBuf> =
        paths.filter(|path| path.extension().is_some_and(|it| it == "checkpoint")).collect();
    found.sort();
    found
}
