//! The state that ZooKeeper connections share, and their links to the leader.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use milena_cluster::metadata::image::{MetadataImage, ZOOKEEPER_TOPIC};
use milena_cluster::tier::Checkpoint;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;
use milena_replication::peers::{BrokerConnector, PeerPurpose};
use milena_runtime::config::Config;
use milena_runtime::system::entropy::random_u64;
use milena_zookeeper::{Client, Output, Replay, ServerCounters, ServerSettings};
use parking_lot::{Mutex, RwLock};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use super::leader::{Leader, Route};
use super::messages::ClientInput;
use super::relay::Relay;
use super::standby::Standby;
use super::traffic::Traffic;
use crate::coordinators::CoordinatorResources;

pub(super) const PARTITION: PartitionIndex = PartitionIndex(0);
/// How long a new connection waits for a leader. Waiting is faster than a client's backoff, but a
/// node that is cut off must let the client try another one.
const LEADER_WAIT: Duration = Duration::from_millis(1500);
/// Shorter interruptions are failovers.
const OUTAGE_AFTER: Duration = Duration::from_secs(3);

/// Where this node's clients are served.
#[derive(Clone)]
pub(super) enum Backend {
    Local(Arc<Leader>),
    Remote(Arc<Relay>),
}

impl Backend {
    fn handle(&self, connection: u64, input: ClientInput, route: Option<&Route>) {
        match self {
            Self::Local(leader) => leader.handle(connection, input, route),
            Self::Remote(relay) => relay.handle(connection, &input, route),
        }
    }

    fn counters(&self) -> Option<ServerCounters> {
        match self {
            Self::Local(leader) => leader.counters(),
            Self::Remote(relay) => relay.counters(),
        }
    }
}

/// What the bucket has of the tree, as far as one leadership of this broker knows.
pub(super) struct BackupState {
    /// The topic, and the epoch in which the leadership began.
    pub leadership: (Uuid, LeaderEpoch),
    /// Earlier leaders have acknowledged nothing beyond this offset.
    pub inherited_end: Offset,
    /// The log yields the saved tree at this offset. The object may name an earlier one.
    pub saved_end: Offset,
    pub checkpoint: Option<Checkpoint>,
}

/// The ZooKeeper service of one broker. It runs no task until it is started.
pub struct ZooKeeperService {
    pub traffic: Traffic,
    /// Notified when a flush waits for the tree.
    pub wants_backup: Notify,
    pub(super) node_id: NodeId,
    pub(super) backup: Mutex<Option<BackupState>>,
    pub(super) resources: CoordinatorResources,
    pub(super) connector: BrokerConnector,
    pub(super) settings: ServerSettings,
    pub(super) replication_factor: i16,
    pub(super) has_listeners: bool,
    pub(super) is_started: AtomicBool,
    pub(super) backend: watch::Sender<Option<Backend>>,
    /// Only blocking threads wait for its lock.
    pub(super) standby: Arc<RwLock<Standby>>,
    /// Held by the task that appends, which outlives its leadership while the disk hangs.
    pub(super) log_writer: Arc<tokio::sync::Mutex<()>>,
    /// Notified when a client waits for a leader. The first one causes the topic to be created.
    pub(super) has_client: Notify,
    /// Why clients are not served, and since when.
    pub(super) outage: Mutex<Option<(String, Instant)>>,
    /// Starts at a random number, so that ids differ between brokers.
    next_connection: LazyLock<AtomicU64>,
}

impl ZooKeeperService {
    pub fn new(node_id: NodeId, config: &Config, resources: CoordinatorResources) -> Arc<Self> {
        let metadata = resources.metadata.clone();
        Arc::new(Self {
            traffic: Traffic::default(),
            wants_backup: Notify::new(),
            node_id,
            backup: Mutex::new(None),
            resources,
            connector: BrokerConnector::new(PeerPurpose::ZooKeeperRelay, config, metadata),
            settings: config.zookeeper_settings(),
            replication_factor: config.zookeeper_replication_factor(),
            has_listeners: !config.zookeeper_listeners.is_empty(),
            is_started: AtomicBool::new(false),
            backend: watch::Sender::new(None),
            standby: Arc::default(),
            has_client: Notify::new(),
            log_writer: Arc::default(),
            outage: Mutex::new(None),
            next_connection: LazyLock::new(|| AtomicU64::new(random_u64())),
        })
    }

    /// Links a client to the leader; `None` if there is no leader in time.
    pub async fn connect(&self, client: Client) -> Option<ClientLink> {
        let backend = self.wait_for_backend().await?;
        let connection = self.next_connection.fetch_add(1, Ordering::Relaxed);
        let (route, outputs) = unbounded_channel();
        backend.handle(connection, ClientInput::Open(client), Some(&route));
        Some(ClientLink { backend, connection, outputs })
    }

    /// Calls `read` with the state of this node's whole log, if it may serve reads and has that
    /// state at hand. Does not block.
    pub(super) fn read_replica<T>(&self, read: impl FnOnce(&Replay) -> T) -> Option<T> {
        let key = readable_replica(&self.resources.metadata.image(), self.node_id)?;
        let partition = self.resources.replicas.find(key)?;
        if let Some(replay) = self.standby.try_read()?.current(&partition) {
            return Some(read(replay));
        }
        let mut standby = self.standby.try_write()?;
        standby.catch_up(&partition);
        standby.current(&partition).map(read)
    }

    /// Returns the leader's counters, and whether this node is the leader; `None` if there is no
    /// leader in time, or it cannot commit.
    pub async fn leader_counters(&self) -> Option<(ServerCounters, bool)> {
        let backend = self.wait_for_backend().await?;
        let counters = backend.counters().filter(|counters| !is_stalled(counters))?;
        Some((counters, matches!(backend, Backend::Local(_))))
    }

    /// Returns the server, if it runs on this node.
    pub fn leader(&self) -> Option<Arc<Leader>> {
        match &*self.backend.borrow() {
            Some(Backend::Local(leader)) => Some(leader.clone()),
            _ => None,
        }
    }

    /// As [`Self::leader`], but waits briefly, because another broker may learn of an election
    /// before this one has loaded the tree.
    pub async fn wait_for_leader(&self) -> Option<Arc<Leader>> {
        let mut backend = self.backend.subscribe();
        let is_local = backend.wait_for(|backend| matches!(backend, Some(Backend::Local(_))));
        drop(timeout(LEADER_WAIT, is_local).await);
        self.leader()
    }

    /// Returns why clients are not served, if that has lasted longer than a failover does.
    pub fn lasting_outage(&self) -> Option<String> {
        let backend = self.backend.borrow().clone();
        if backend.and_then(|it| it.counters()).is_some_and(|it| is_stalled(&it)) {
            return Some(format!("the leader cannot commit to {ZOOKEEPER_TOPIC}"));
        }
        let outage = self.outage.lock();
        let outage = outage.as_ref().filter(|(_, since)| since.elapsed() >= OUTAGE_AFTER);
        outage.map(|(cause, _)| cause.clone())
    }

    async fn wait_for_backend(&self) -> Option<Backend> {
        let mut backend = self.backend.subscribe();
        if backend.borrow().is_none() {
            self.has_client.notify_one();
        }
        let found = timeout(LEADER_WAIT, backend.wait_for(Option::is_some)).await;
        found.ok()?.ok()?.clone()
    }
}

fn is_stalled(counters: &ServerCounters) -> bool {
    Duration::from_millis(counters.commit_wait_ms) >= OUTAGE_AFTER
}

/// One client's connection to the leader, which closes when this is dropped.
pub struct ClientLink {
    backend: Backend,
    connection: u64,
    /// What to send to the client. It ends when the leader changes or cannot be reached.
    pub outputs: UnboundedReceiver<Output>,
}

impl ClientLink {
    pub(super) fn is_relayed(&self) -> bool {
        matches!(self.backend, Backend::Remote(_))
    }

    pub fn send(&self, input: ClientInput) {
        self.backend.handle(self.connection, input, None);
    }
}

impl Drop for ClientLink {
    fn drop(&mut self) {
        self.send(ClientInput::Close);
    }
}

/// Returns the service's partition, if `node` may serve reads from its replica.
fn readable_replica(image: &MetadataImage, node: NodeId) -> Option<TopicIdPartition> {
    let topic = image.topic(ZOOKEEPER_TOPIC)?;
    let is_in_sync = topic.partition(PARTITION)?.isr.contains(&node);
    is_in_sync.then(|| TopicIdPartition::new(topic.id(), PARTITION))
}

#[cfg(test)]
mod tests {
    use milena_cluster::configs::StaticValues;
    use milena_cluster::controller::Controller;
    use milena_protocol::metadata_record::{PartitionRecord, TopicRecord};

    use super::*;

    #[test]
    fn only_an_in_sync_follower_serves_reads() {
        let topic_id = Uuid::from_u128(9 << 64);
        let partition = PartitionRecord {
            partition_id: PARTITION,
            topic_id,
            directories: vec![Uuid::UNASSIGNED_DIRECTORY; 3],
            replicas: [1, 2, 3].map(NodeId).to_vec(),
            isr: [1, 2].map(NodeId).to_vec(),
            leader: NodeId(1),
            ..Default::default()
        };
        let records =
            [TopicRecord { name: ZOOKEEPER_TOPIC.into(), topic_id }.into(), partition.into()];
        let mut controller =
            Controller::new(NodeId(1), StaticValues::default(), MetadataImage::default());
        controller.replay(Offset(1), LeaderEpoch(1), &records).unwrap();
        assert!(readable_replica(controller.image(), NodeId(2)).is_some());
        assert!(readable_replica(controller.image(), NodeId(3)).is_none());
    }
}
