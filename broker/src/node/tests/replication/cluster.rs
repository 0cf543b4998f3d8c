//! Brokers in one process, on real directories, connected by direct calls, with a controller that
//! decides immediately.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use milena_cluster::configs::{ConfigResolver, StaticValues};
use milena_cluster::controller::{self, Controller};
use milena_cluster::metadata::delta::MetadataChanges;
use milena_cluster::metadata::image::{ConfigResource, MetadataImage, PartitionImage};
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_cluster::wire::{ControllerApi, WireContext};
use milena_protocol::api::ApiKey;
use milena_protocol::api::alter_partition::{AlterPartitionRequest, AlterPartitionResponse};
use milena_protocol::api::fetch::{FetchRequest, FetchResponse};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{
    BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, Uuid,
};
use milena_protocol::metadata_record::{
    ConfigRecord, MetadataRecord, PartitionChangeRecord, PartitionRecord, RegisterBrokerRecord,
    TopicRecord,
};
use milena_protocol::record::{Batch, BatchBuilder, BatchOptions};
use milena_replication::peers::{BrokerConnector, PeerPurpose};
use milena_replication::replicas::fetcher::FetchRules;
use milena_replication::replicas::fetcher::network::{
    LeaderChannel, LeaderConnector, LeaderUnreachable,
};
use milena_replication::replicas::isr_changes;
use milena_replication::replicas::isr_changes::ControllerChannel;
use milena_replication::replicas::partition::{AppendReceipt, Partition};
use milena_replication::replicas::{ReplicaManager, fetcher};
use milena_runtime::config::Config;
use milena_runtime::limits::ClientLimits;
use milena_runtime::metadata::MetadataCache;
use milena_runtime::request::{ConnectionPeer, ListenerScope, RequestContext};
use milena_runtime::telemetry::metrics::Metrics;
use milena_storage::{DirectoryOptions, Disk, LogDirectory, RealDisk, RecordValidation};
use parking_lot::Mutex;
use rustix::fs::{FlockOperation, flock};
use tokio::sync::Notify;
use tokio::task::JoinSet;

use crate::broker::Broker;
use crate::controller::ControllerHandle;
use crate::controller::metadata_publisher::PublishTargets;
use crate::handlers;
use crate::network::listener;
use crate::node::broker_state::new_broker;
use crate::services::tiering::Tiering;

pub const TOPIC: &str = "t";
pub const TOPIC_ID: Uuid = Uuid::from_u128(9 << 64);
pub const PARTITION: PartitionIndex = PartitionIndex(0);
/// `replica.lag.time.max.ms`.
pub const MAX_LAG: Duration = Duration::from_millis(2_000);
const FETCH_VERSION: i16 = 18;

/// The state shared by the nodes: which are running, which are partitioned, and the metadata.
pub struct SimulatedNetwork {
    brokers: Mutex<BTreeMap<NodeId, Arc<Broker>>>,
    cut_off: Mutex<BTreeSet<NodeId>>,
    controller: Mutex<Controller>,
    /// The number of upcoming responses to corrupt.
    pub damaged: Mutex<usize>,
    /// The number of fetches that each node has sent.
    fetches: Mutex<BTreeMap<NodeId, usize>>,
    /// How often each node has connected to a leader.
    connections: Mutex<BTreeMap<NodeId, usize>>,
    /// The number of fetch sessions that each node has started.
    sessions: Mutex<BTreeMap<NodeId, usize>>,
    /// Whether fetches cannot be interrupted, as with Apache Kafka.
    pub has_foreign_leaders: AtomicBool,
}

pub struct ReplicationCluster {
    root: tempfile::TempDir,
    pub world: Arc<SimulatedNetwork>,
    tasks: BTreeMap<NodeId, JoinSet<()>>,
    epochs: i64,
    is_wired: bool,
}

pub struct InProcessChannel {
    link: Arc<InProcessLink>,
    in_flight: Option<BoxFuture<'static, Result<FetchResponse, LeaderUnreachable>>>,
}

struct InProcessLink {
    world: Arc<SimulatedNetwork>,
    from: NodeId,
    to: NodeId,
    interrupted: Notify,
    /// The request that has interrupted the fetch in flight, and is handled after it.
    interruption: Mutex<Option<FetchRequest>>,
}

struct CallNetwork {
    world: Arc<SimulatedNetwork>,
    from: NodeId,
}

impl SimulatedNetwork {
    fn is_apart(&self, nodes: [NodeId; 2]) -> bool {
        let cut_off = self.cut_off.lock();
        nodes.iter().any(|node| cut_off.contains(node))
    }

    /// Writes metadata records, which every reachable node applies immediately.
    pub fn write(&self, records: &[MetadataRecord]) {
        let (before, after) = {
            let mut controller = self.controller.lock();
            let before = controller.image().clone();
            let next = before.offset().plus(1);
            controller.replay(next, LeaderEpoch(1), records).unwrap();
            (before, controller.image().clone())
        };
        let changes = MetadataChanges::between(&before, &after);
        let brokers: Vec<_> = self.brokers.lock().values().cloned().collect();
        for broker in brokers {
            if !self.cut_off.lock().contains(&broker.node_id) {
                publish(&broker, &after, &changes);
            }
        }
    }

    pub fn fetches(&self, node: i32) -> usize {
        self.fetches.lock().get(&NodeId(node)).copied().unwrap_or_default()
    }

    /// How often a node has connected to a leader.
    pub fn connections(&self, node: i32) -> usize {
        self.connections.lock().get(&NodeId(node)).copied().unwrap_or_default()
    }

    pub fn sessions(&self, node: i32) -> usize {
        self.sessions.lock().get(&NodeId(node)).copied().unwrap_or_default()
    }

    pub fn image(&self) -> MetadataImage {
        self.controller.lock().image().clone()
    }

    fn decide(&self, request: AlterPartitionRequest) -> AlterPartitionResponse {
        let decided = {
            let controller = self.controller.lock();
            let timeout = controller.session_timeout();
            let image = controller.image();
            let mut sessions =
                controller::BrokerSessions::begin(MonotonicTime::default(), timeout, image);
            request.decide(ClockReading::default(), &controller, &mut sessions)
        };
        self.write(&decided.records);
        decided.response
    }
}

pub(super) fn publish(broker: &Broker, image: &MetadataImage, changes: &MetadataChanges) {
    let image = Arc::new(image.clone());
    broker.replicas.apply(&image, changes);
    while broker.replicas.delete_next(0) {}
    broker.metadata.publish(image, changes);
}

impl LeaderConnector for CallNetwork {
    type Channel = InProcessChannel;

    async fn connect(&self, leader: NodeId) -> Result<InProcessChannel, LeaderUnreachable> {
        *self.world.connections.lock().entry(self.from).or_default() += 1;
        let call = InProcessLink {
            world: Arc::clone(&self.world),
            from: self.from,
            to: leader,
            interrupted: Notify::new(),
            interruption: Mutex::default(),
        };
        call.broker().map(|_| InProcessChannel { link: Arc::new(call), in_flight: None })
    }
}

impl InProcessLink {
    fn broker(&self) -> Result<Arc<Broker>, LeaderUnreachable> {
        if self.world.is_apart([self.from, self.to]) {
            return Err(LeaderUnreachable("cut off".to_owned()));
        }
        let broker = self.world.brokers.lock().get(&self.to).cloned();
        broker.ok_or_else(|| LeaderUnreachable("not there".to_owned()))
    }

    async fn fetch(&self, request: &FetchRequest) -> Result<FetchResponse, LeaderUnreachable> {
        *self.world.fetches.lock().entry(self.from).or_default() += 1;
        *self.world.sessions.lock().entry(self.from).or_default() +=
            usize::from(request.session_epoch == 0);
        let context = context(ApiKey::Fetch, FETCH_VERSION);
        let peer = Arc::clone(&context.peer);
        let broker = self.broker()?;
        let mut handled = Box::pin(handlers::fetch::handle(&broker, &context, request.clone()));
        let mut response = loop {
            tokio::select! {
                biased;
                outcome = &mut handled => break outcome.response,
                () = self.interrupted.notified() => {
                    peer.has_next_request.store(true, Ordering::Relaxed);
                }
            }
        };
        let interruption = self.interruption.lock().take();
        if let Some(request) = interruption {
            let discarded = fetch(Arc::clone(&broker), request).await;
            let mut partitions = discarded.responses.iter().flat_map(|topic| &topic.partitions);
            assert!(partitions.all(|it| it.records.as_ref().is_none_or(|it| it.0.is_empty())));
        }
        let partitions = response.responses.iter_mut().flat_map(|topic| &mut topic.partitions);
        for partition in partitions {
            let Some(records) = partition.records.as_mut().filter(|it| !it.0.is_empty()) else {
                continue;
            };
            let mut damaged = self.world.damaged.lock();
            if *damaged > 0 {
                *damaged -= 1;
                let mut bytes = records.0.to_vec();
                *bytes.last_mut().unwrap() ^= 1;
                records.0 = bytes.into();
            }
        }
        self.broker().map(|_| response)
    }
}

impl LeaderChannel for InProcessChannel {
    fn send(&mut self, request: &FetchRequest) -> Result<(), LeaderUnreachable> {
        let (link, request) = (Arc::clone(&self.link), request.clone());
        self.in_flight = Some(Box::pin(async move { link.fetch(&request).await }));
        Ok(())
    }

    async fn receive(&mut self) -> Result<FetchResponse, LeaderUnreachable> {
        self.in_flight.as_mut().unwrap().await
    }

    fn can_interrupt(&self) -> bool {
        !self.link.world.has_foreign_leaders.load(Ordering::Relaxed)
    }

    fn interrupt(&mut self, request: &FetchRequest) -> bool {
        let is_supported = self.can_interrupt();
        if is_supported {
            *self.link.interruption.lock() = Some(request.clone());
            self.link.interrupted.notify_waiters();
        }
        is_supported
    }
}

/// Runs a fetch as if it came from a connection.
pub async fn fetch(broker: Arc<Broker>, request: FetchRequest) -> FetchResponse {
    handlers::fetch::handle(&broker, &context(ApiKey::Fetch, FETCH_VERSION), request).await.response
}

pub fn context(api: ApiKey, version: i16) -> RequestContext {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 9092));
    RequestContext {
        peer: Arc::new(ConnectionPeer::anonymous(
            "PLAINTEXT".into(),
            ListenerScope::Brokers,
            address,
            address,
        )),
        api,
        version,
        correlation_id: 0,
        client_id: Text::default(),
        received_at: std::time::Instant::now(),
        frame_bytes: 0,
    }
}

struct CallController(CallNetwork);

impl ControllerChannel for CallController {
    async fn alter_partition(
        &self,
        request: AlterPartitionRequest,
    ) -> Result<AlterPartitionResponse, ErrorCode> {
        let CallNetwork { world, from } = &self.0;
        if world.is_apart([*from, *from]) {
            return Err(ErrorCode::NETWORK_EXCEPTION);
        }
        Ok(world.decide(request))
    }
}

pub(super) fn broker(
    node: NodeId,
    directories: Vec<Arc<LogDirectory>>,
    max_lag: Duration,
) -> Arc<Broker> {
    let mut config = Config::default();
    config.fetch_max_bytes = 1 << 20;
    config.is_read_by_rack = true;
    let lag_ms = max_lag.as_millis().to_string();
    let values = StaticValues::from([("replica.lag.time.max.ms".to_owned(), lag_ms)]);
    let replicas =
        Arc::new(ReplicaManager::new(node, values.clone(), RecordValidation::Records, directories));
    let image = MetadataImage::default();
    let resolver = ConfigResolver { node, static_values: &values, image: &image };
    let limits = Arc::new(ClientLimits::new(
        1 << 20,
        Some(1 << 30),
        Duration::from_secs(600),
        Vec::new(),
        &resolver,
    ));
    let metadata = Arc::new(MetadataCache::new(Arc::new(image)));
    metadata.clock().compare(&[]);
    let tiering = Tiering::new(node, &config, replicas.clone(), metadata.clock().clone()).unwrap();
    let (users, metrics) = (Arc::default(), Metrics::new());
    let targets = PublishTargets { replicas, metadata, limits, users, metrics };
    let link = WireContext { cluster_id: "cluster".into(), listener: "CONTROLLER".into() };
    new_broker(&config, node, targets, &ControllerHandle::disconnected(node), &link, tiering)
}

impl ReplicationCluster {
    /// Brokers 1 to 3, and a topic of one partition with a replica on each, led by 1.
    pub fn new(configs: &[(&str, &str)]) -> Self {
        Self::with(configs, false)
    }

    /// As [`ReplicationCluster::new`], with followers that fetch over sockets.
    pub fn wired() -> Self {
        Self::with(&[], true)
    }

    fn with(configs: &[(&str, &str)], is_wired: bool) -> Self {
        let controller =
            Controller::new(NodeId(1), StaticValues::default(), MetadataImage::default());
        let world = SimulatedNetwork {
            brokers: Mutex::default(),
            cut_off: Mutex::default(),
            controller: Mutex::new(controller),
            damaged: Mutex::new(0),
            fetches: Mutex::default(),
            connections: Mutex::default(),
            sessions: Mutex::default(),
            has_foreign_leaders: AtomicBool::new(false),
        };
        let mut cluster = Self {
            root: tempfile::tempdir().unwrap(),
            world: Arc::new(world),
            tasks: BTreeMap::new(),
            epochs: 100,
            is_wired,
        };
        for node in 1..=3 {
            cluster.start(node);
        }
        let config = |(name, value): &(&str, &str)| {
            MetadataRecord::from(ConfigRecord {
                resource_type: ConfigResource::TOPIC,
                resource_name: TOPIC.into(),
                name: (*name).into(),
                value: Some((*value).into()),
            })
        };
        let topic = TopicRecord { name: TOPIC.into(), topic_id: TOPIC_ID };
        let mut records: Vec<MetadataRecord> = configs.iter().map(config).collect();
        records.extend([topic.into(), partition_record(PARTITION).into()]);
        cluster.world.write(&records);
        cluster
    }

    pub fn start(&mut self, node: i32) {
        self.start_with(node, None);
    }

    /// Starts a broker, which has a second data directory if there is a disk for it.
    pub fn start_with(&mut self, node: i32, second_disk: Option<Arc<dyn Disk>>) {
        let node = NodeId(node);
        let path = self.path(node);
        std::fs::create_dir_all(&path).unwrap();
        let open = |path: &Path, disk| {
            let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(node) };
            Arc::new(LogDirectory::open(path, options, disk).unwrap())
        };
        let mut directories = vec![open(&path, Arc::new(RealDisk) as Arc<dyn Disk>)];
        directories.extend(second_disk.map(|disk| open(&path.with_extension("second"), disk)));
        // Sockets need the real clock, on which a busy machine makes followers lag.
        let broker = broker(node, directories, if self.is_wired { TIMEOUT } else { MAX_LAG });
        self.epochs += 1;
        let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let bound = self
            .is_wired
            .then(|| listener::bind("PLAINTEXT", ListenerScope::Brokers, any, 16).unwrap());
        let port = bound.as_ref().map_or(9092, |bound| bound.address.port());
        let host = if self.is_wired { "127.0.0.1".to_owned() } else { format!("host-{node}") };
        let registration = RegisterBrokerRecord {
            broker_id: node,
            broker_epoch: BrokerEpoch(self.epochs),
            rack: Some(format!("rack-{node}").as_str().into()),
            end_points: vec![milena_protocol::metadata_record::RegisterBrokerEndpoint {
                name: "PLAINTEXT".into(),
                host: host.as_str().into(),
                port,
                security_protocol: 0,
            }],
            fenced: false,
            ..Default::default()
        };
        self.world.write(&[registration.into()]);
        broker.replicas.shared().register(BrokerEpoch(self.epochs));
        let image = self.world.image();
        publish(&broker, &image, &MetadataChanges::between(&MetadataImage::default(), &image));
        self.world.brokers.lock().insert(node, Arc::clone(&broker));
        let rules = FetchRules {
            max_wait: Duration::from_millis(500),
            min_bytes: 1,
            partition_max_bytes: 1 << 20,
            max_bytes: 10 << 20,
            backoff: Duration::from_millis(100),
        };
        let network = || CallNetwork { world: Arc::clone(&self.world), from: node };
        let mut tasks = JoinSet::new();
        let (lanes, shared) = (broker.replicas.lanes().clone(), broker.replicas.shared().clone());
        match bound {
            None => {
                tasks.spawn(fetcher::run(lanes, shared, Arc::new(network()), rules, None));
            }
            Some(bound) => {
                let accepting = listener::accept(broker.clone(), bound);
                tasks.spawn(async { accepting.await.unwrap() });
                let (purpose, metadata) = (PeerPurpose::Replication, broker.metadata.clone());
                let wired = BrokerConnector::new(purpose, &broker.config, metadata);
                tasks.spawn(fetcher::run(lanes, shared, Arc::new(wired), rules, None));
            }
        }
        let controller = Arc::new(CallController(network()));
        let jobs = broker.diagnostics.jobs.clone();
        tasks.spawn(isr_changes::run(broker.replicas.clone(), controller, jobs));
        self.tasks.insert(node, tasks);
    }

    /// Kills a broker without any cleanup.
    pub async fn kill(&mut self, node: i32) {
        let node = NodeId(node);
        let broker = self.world.brokers.lock().remove(&node).unwrap();
        self.tasks.remove(&node).unwrap().shutdown().await;
        // Requests to it fail, and its directory can be opened again.
        let gone = Arc::downgrade(&broker);
        let paths: Vec<_> = broker.replicas.all_directories().map(|it| it.path().into()).collect();
        drop(broker);
        eventually("the broker is gone", || gone.strong_count() == 0).await;
        // A blocking task may outlive the broker, or still be dropping it.
        let is_unlocked = |path: &PathBuf| {
            let lock = std::fs::File::open(path.join(".lock")).unwrap();
            flock(lock, FlockOperation::NonBlockingLockExclusive).is_ok()
        };
        eventually("its directories are unlocked", || paths.iter().all(is_unlocked)).await;
    }

    fn path(&self, node: NodeId) -> PathBuf {
        self.root.path().join(node.to_string())
    }

    /// Where a node keeps the partition.
    pub fn log_path(&self, node: i32) -> PathBuf {
        self.path(NodeId(node)).join(format!("{TOPIC}-{PARTITION}"))
    }

    /// Cuts a killed node's log within its first record and removes the evidence that its files are
    /// intact, as a power cut does.
    pub fn damage(&self, node: i32) {
        let log = self.log_path(node).join("00000000000000000000.log");
        std::fs::write(&log, &std::fs::read(&log).unwrap()[..70]).unwrap();
        for entry in std::fs::read_dir(self.path(NodeId(node))).unwrap() {
            let entry = entry.unwrap();
            let is_kept = entry.file_name() == "meta.properties";
            if entry.file_type().unwrap().is_file() && !is_kept {
                std::fs::remove_file(entry.path()).unwrap();
            }
        }
    }

    pub fn broker(&self, node: i32) -> Arc<Broker> {
        self.world.brokers.lock()[&NodeId(node)].clone()
    }

    pub fn partition(&self, node: i32) -> Arc<Partition> {
        self.broker(node).replicas.hosting(&TOPIC_ID, PARTITION).unwrap()
    }

    pub fn cut_off(&self, node: i32) {
        self.world.cut_off.lock().insert(NodeId(node));
    }

    /// Reconnects a partitioned node, whose metadata stays behind.
    pub fn reconnect(&self, node: i32) {
        self.world.cut_off.lock().remove(&NodeId(node));
    }

    /// Reconnects a partitioned node and brings its metadata up to date.
    pub fn heal(&self, node: i32) {
        self.reconnect(node);
        let (broker, image) = (self.broker(node), self.world.image());
        let changes = MetadataChanges::between(&broker.metadata.image_owned(), &image);
        publish(&broker, &image, &changes);
    }

    pub fn metadata(&self) -> PartitionImage {
        self.world.image().partition(TOPIC_ID, PARTITION).unwrap().clone()
    }

    pub fn change(&self, change: PartitionChangeRecord) {
        let change =
            PartitionChangeRecord { partition_id: PARTITION, topic_id: TOPIC_ID, ..change };
        self.world.write(&[change.into()]);
    }

    pub fn elect(&self, leader: i32, isr: &[i32]) {
        self.change(PartitionChangeRecord {
            leader: NodeId(leader),
            isr: Some(isr.iter().copied().map(NodeId).collect()),
            ..Default::default()
        });
    }

    pub fn isr(&self) -> Vec<i32> {
        let mut isr: Vec<_> = self.metadata().isr.iter().map(|id| id.0).collect();
        isr.sort_unstable();
        isr
    }

    pub fn append(&self, node: i32, value: &str, acks: i16) -> AppendReceipt {
        self.partition(node)
            .append_as_leader(parsed(&batch(value)), acks, Timestamp(1), None)
            .unwrap()
    }

    /// Appends a record at a node and waits until it is acknowledged.
    pub async fn produce(&self, node: i32, value: &str) -> AppendReceipt {
        let placed = self.append(node, value, -1);
        let partition = self.partition(node);
        let acknowledged = partition.acknowledged(placed.acknowledgement);
        tokio::time::timeout(TIMEOUT, acknowledged).await.expect("in time").unwrap();
        placed
    }

    pub fn bytes(&self, node: i32) -> Vec<u8> {
        let partition = self.partition(node);
        let reader = partition.reader();
        let offsets = reader.offsets();
        let mut bytes = Vec::new();
        let mut next = offsets.log_start_offset;
        while next < offsets.log_end_offset {
            let limit = milena_storage::ReadLimit::new(offsets.log_end_offset, 1 << 20);
            let slice = reader.read_blocking(next, limit).unwrap();
            let mut rest = &slice.records[..];
            while let Ok((batch, behind)) = Batch::parse(rest) {
                next = batch.next_offset();
                rest = behind;
            }
            bytes.extend_from_slice(&slice.records);
        }
        bytes
    }

    /// The end and the high watermark of a node's log.
    pub fn ends(&self, node: i32) -> (Offset, Offset) {
        let offsets = self.partition(node).reader().offsets();
        (offsets.log_end_offset, offsets.high_watermark)
    }
}

/// A new partition of the topic, with a replica on each broker, led by 1.
pub fn partition_record(index: PartitionIndex) -> PartitionRecord {
    let nodes = [1, 2, 3].map(NodeId).to_vec();
    PartitionRecord {
        partition_id: index,
        topic_id: TOPIC_ID,
        replicas: nodes.clone(),
        directories: vec![Uuid::UNASSIGNED_DIRECTORY; 3],
        isr: nodes,
        leader: NodeId(1),
        leader_epoch: LeaderEpoch(0),
        partition_epoch: 0,
        ..Default::default()
    }
}

/// The timeout of any wait, on the runtime's clock.
pub const TIMEOUT: Duration = Duration::from_secs(60);

pub async fn eventually(what: &str, holds: impl FnMut() -> bool) {
    eventually_with_status(|| what.to_owned(), holds).await;
}

/// Waits for a condition, and reports the current state on timeout.
pub async fn eventually_with_status(what: impl Fn() -> String, mut holds: impl FnMut() -> bool) {
    let until = tokio::time::Instant::now() + TIMEOUT;
    let mut looks = tokio::time::interval(Duration::from_millis(1));
    while !holds() {
        assert!(looks.tick().await < until, "not in time: {}", what());
    }
}

pub fn batch(value: &str) -> Vec<u8> {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(Timestamp(1), None, Some(value.as_bytes()), &[]);
    batch.build().unwrap().to_vec()
}

pub fn parsed(batch: &[u8]) -> Batch<'_> {
    Batch::parse(batch).unwrap().0
}
