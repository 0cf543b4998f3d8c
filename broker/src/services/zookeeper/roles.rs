//! Creates the service's topic, and leads or relays as the metadata says.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use milena_base::backoff::Backoff;
use milena_cluster::metadata::image::{MetadataImage, OWN_FORMATS_LEVEL, ZOOKEEPER_TOPIC};
use milena_protocol::ids::{LeaderEpoch, NodeId, Uuid};
use milena_protocol::partition::TopicIdPartition;
use milena_protocol::record::Compression;
use milena_replication::replicas::partition::Partition;
use milena_runtime::system::named_task::TaskBoard;
use milena_runtime::system::{blocking, tasks};
use milena_zookeeper::{Recovered, TICK_MS};
use parking_lot::RwLock;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::leader::Leader;
use super::log::{self, CommitError};
use super::relay::Relay;
use super::service::{Backend, PARTITION, ZooKeeperService};
use super::standby::Standby;
use crate::coordinators::InternalTopic;

/// The bounds of the backoff after a role has failed.
const MIN_RETRY_PAUSE: Duration = Duration::from_millis(10);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(2);
/// How often a follower replays new records, and how long it waits after a replay has failed.
const STANDBY_INTERVAL: Duration = Duration::from_millis(250);
const STANDBY_RETRY_PAUSE: Duration = Duration::from_secs(10);

/// What the metadata says about the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Placement {
    FeatureLevelTooLow,
    NoTopic,
    Topic { id: Uuid, leader: NodeId },
}

impl Placement {
    fn of(image: &MetadataImage) -> Self {
        if image.admits_kafka() {
            return Self::FeatureLevelTooLow;
        }
        image.topic(ZOOKEEPER_TOPIC).map_or(Self::NoTopic, |topic| Self::Topic {
            id: topic.id(),
            leader: topic.partition(PARTITION).map_or(NodeId::NONE, |it| it.leader),
        })
    }
}

/// Offers a backend to clients, and closes their connections when it is dropped.
struct ActiveBackend<'a>(&'a ZooKeeperService);

impl<'a> ActiveBackend<'a> {
    fn offer(service: &'a ZooKeeperService, backend: Backend) -> Self {
        *service.outage.lock() = None;
        service.backend.send_replace(Some(backend));
        Self(service)
    }
}

impl Drop for ActiveBackend<'_> {
    fn drop(&mut self) {
        match self.0.backend.send_replace(None) {
            Some(Backend::Local(leader)) => leader.resign(),
            Some(Backend::Remote(relay)) => relay.close(),
            None => {}
        }
    }
}

impl ZooKeeperService {
    /// Starts the service's task, unless it runs. A broker without ZooKeeper listeners does so only
    /// when another one relays clients to it.
    pub fn start(self: &Arc<Self>, tasks: &TaskBoard) {
        if !self.is_started.swap(true, Ordering::AcqRel) {
            tasks.spawn("ZooKeeper service", self.clone().follow_metadata());
        }
    }

    async fn follow_metadata(self: Arc<Self>) {
        let metadata = &self.resources.metadata;
        loop {
            let placement = Placement::of(&metadata.image());
            tokio::select! {
                biased;
                () = metadata.until(|image| Placement::of(image) != placement) => {}
                never = self.keep_role(placement) => match never {},
                never = self.keep_standby(placement) => match never {},
            }
        }
    }

    /// Replays the log while this broker follows it, so that a failover need not wait for that.
    async fn keep_standby(&self, placement: Placement) -> Infallible {
        let this_node = self.resources.replicas.shared().node();
        let key = match placement {
            Placement::Topic { id, leader } if leader != this_node => {
                TopicIdPartition::new(id, PARTITION)
            }
            // The next topic or leadership replaces what is left.
            _ => std::future::pending().await,
        };
        let mut replayed = None;
        loop {
            let partition = self.resources.replicas.find(key);
            let committed = partition.as_ref().map(|it| it.reader().offsets().high_watermark);
            if replayed.replace(committed) != Some(committed) {
                let standby = self.standby.clone();
                let followed = blocking::spawn(move || {
                    let mut standby = standby.write();
                    let Some(partition) = partition else {
                        *standby = Standby::default();
                        return Ok(());
                    };
                    standby.follow(&partition)
                });
                if let Ok(Err(cause)) = followed.await {
                    debug!(cause, "cannot replay the ZooKeeper log on this follower");
                    sleep(STANDBY_RETRY_PAUSE).await;
                }
            }
            sleep(STANDBY_INTERVAL).await;
        }
    }

    /// Takes this node's role, and takes it again whenever it fails.
    async fn keep_role(&self, placement: Placement) -> Infallible {
        let (mut backoff, mut logged) = (Backoff::new(MIN_RETRY_PAUSE, MAX_RETRY_PAUSE), None);
        if placement == Placement::NoTopic {
            *self.outage.lock() = None;
        }
        loop {
            let began_at = Instant::now();
            if let Err(cause) = self.take_role(placement).await {
                debug!(cause, "the ZooKeeper service is unavailable");
                let mut outage = self.outage.lock();
                let since = outage.take().map_or_else(Instant::now, |(_, since)| since);
                *outage = Some((cause, since));
            }
            let outage = self.lasting_outage();
            if let Some(cause) = outage.as_ref().filter(|_| outage != logged) {
                warn!(cause, "ZooKeeper clients are not served");
            }
            logged = outage;
            if began_at.elapsed() > MAX_RETRY_PAUSE {
                backoff.reset();
            }
            sleep(backoff.next_delay()).await;
        }
    }

    async fn take_role(&self, placement: Placement) -> Result<(), String> {
        let this_node = self.resources.replicas.shared().node();
        match placement {
            Placement::Topic { id, leader } if leader == this_node => self.lead(id).await,
            _ if !self.has_listeners => {
                *self.outage.lock() = None;
                std::future::pending().await
            }
            Placement::FeatureLevelTooLow => Err(format!(
                "the feature level is too low: run `milena cluster features upgrade \
                 milena.version={OWN_FORMATS_LEVEL}`"
            )),
            // By the time of the first client, a new cluster has its other brokers.
            Placement::NoTopic => {
                self.has_client.notified().await;
                self.create_topic().await
            }
            Placement::Topic { leader: NodeId::NONE, .. } => {
                Err(format!("the topic {ZOOKEEPER_TOPIC} has no leader"))
            }
            Placement::Topic { leader, .. } => {
                let unreachable = |cause| format!("cannot relay to broker {leader}: {cause}");
                let relay = Relay::open(&self.connector, leader).await.map_err(unreachable)?;
                let relay = Arc::new(relay);
                let _active = ActiveBackend::offer(self, Backend::Remote(relay.clone()));
                Err(unreachable(relay.run().await))
            }
        }
    }

    pub(super) async fn create_topic(&self) -> Result<(), String> {
        let configs = [
            ("cleanup.policy", "delete"),
            ("flush.messages", "1"),
            ("min.insync.replicas", "2"),
            ("retention.bytes", "-1"),
            ("retention.ms", "-1"),
            ("unclean.leader.election.enable", "false"),
        ];
        let topic = InternalTopic {
            name: ZOOKEEPER_TOPIC,
            partitions: 1,
            replication_factor: self.replication_factor,
            configs: configs.map(|(key, value)| (key, value.to_owned())).to_vec(),
            compression: Compression::None,
            commit_timeout: MAX_RETRY_PAUSE,
        };
        let created = topic.ensure(&self.resources).await;
        created.map(drop).map_err(|_| format!("cannot create the topic {ZOOKEEPER_TOPIC}"))
    }

    /// Loads the tree and serves it until this broker is deposed.
    async fn lead(&self, topic_id: Uuid) -> Result<(), String> {
        let log_writer = Arc::clone(&self.log_writer).lock_owned().await;
        let partition = self.resources.replicas.leading(&topic_id, PARTITION);
        let partition =
            partition.map_err(|code| format!("cannot open {ZOOKEEPER_TOPIC}: {code}"))?;
        let (began_at, since) = (Instant::now(), partition.leading_since());
        if since == LeaderEpoch::NONE {
            return Ok(());
        }
        let leader = Arc::new(self.load(&partition).await?);
        let counters = leader.counters().unwrap_or_default();
        info!(
            nodes = counters.nodes,
            sessions = counters.sessions,
            load_ms = began_at.elapsed().as_millis() as u64,
            "this broker leads the ZooKeeper service"
        );
        let _active = ActiveBackend::offer(self, Backend::Local(leader.clone()));
        // In a task of its own, so that this one can resign while an append waits for the disk.
        let (mut commits, server, written) = (JoinSet::new(), leader.clone(), partition.clone());
        tasks::spawn_in(&mut commits, async move {
            let _log_writer = log_writer;
            log::commit_rounds(&server, &written, since).await
        });
        let ticks = async {
            while partition.leading_since() == since {
                sleep(Duration::from_millis(TICK_MS)).await;
                leader.tick();
            }
        };
        tokio::select! {
            () = ticks => Ok(()),
            ended = commits.join_next() => match ended {
                Some(Ok(Err(CommitError::Failed(cause)))) => {
                    Err(format!("cannot write to {partition}: {cause}"))
                }
                _ => Ok(()),
            },
        }
    }

    async fn load(&self, partition: &Arc<Partition>) -> Result<Leader, String> {
        let epoch = partition.leader_epoch();
        let (standby, leading) = (self.standby.clone(), partition.clone());
        let recovered = blocking::spawn(move || recover(&standby, &leading)).await;
        let mut recovered = recovered.unwrap_or_else(|error| Err(error.to_string()))?;
        // Each leader of a deleted topic of this name took a metadata record.
        recovered.start_above_epoch(self.resources.metadata.image().offset().0);
        let clock = self.resources.metadata.clock().clone();
        Ok(Leader::new(recovered, epoch.0, self.settings.clone(), clock))
    }
}

/// Returns the state of the whole log, unless acknowledged writes are missing. Blocks.
fn recover(standby: &RwLock<Standby>, partition: &Partition) -> Result<Recovered, String> {
    if let Some(report) = partition.lost_records().unacknowledged_loss() {
        return Err(format!(
            "{partition} has lost its latest records; to serve the tree as it was before them, \
             delete {}",
            report.display()
        ));
    }
    let standby = std::mem::take(&mut *standby.write());
    standby.finish(partition).map_err(|cause| {
        format!(
            "cannot load {partition}: {cause}; unless another replica or a backup has the records, \
             delete the topic to start with an empty tree"
        )
    })
}
