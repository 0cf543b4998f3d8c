//! All partitions of this broker. Metadata changes reach them only here: logs are opened, led or
//! followed, configured and deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use milena_cluster::balance::ledger;
use milena_cluster::configs::{ConfigResolver, StaticValues, broker_keys};
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::replica::quota::QuotaWindows;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, PartitionIndex, Uuid};
use milena_protocol::partition::{TopicIdPartition, TopicPartition};
use milena_reports::health::SlowFollower;
use milena_runtime::limits::state_budget::StateBudget;
use milena_runtime::system::trusted_clock::TrustedClock;
use milena_storage::{LogConfig, LogDirectory, RecordValidation, StorageError};
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use super::context::ReplicaContext;
use super::fetch_session::FetchSessionCache;
use super::fetcher::{FetcherManager, LaneSizing};
use super::incomplete_replicas::IncompleteReplicas;
use super::log_config::TopicConfigs;
use super::partition::Partition;
use super::producer_budget::ProducerMemory;
use super::registry::{HostedPartitions, PartitionRegistry};
use crate::replicas::disks::data_directories::DataDirectories;
use crate::replicas::disks::directory_moves::{ActiveMoves, RequestedDirectories};
use crate::replicas::disks::directory_thread::DirectoryThread;
use crate::replicas::disks::opening_queue::OpeningQueue;
use crate::replicas::disks::pending_changes::PendingChanges;
use crate::replicas::disks::removed_logs::RemovedLogs;
use crate::replicas::throttle::replication_quotas::ThrottleRates;

mod directory_work;
mod dispatch;
mod failures;
mod incomplete;
mod reassignments;
mod relocation;
mod remote_tier;
mod roles;
mod unhosted_logs;

/// A follower that has lagged for longer than this counts as slow.
const SLOW_AFTER: Duration = Duration::from_secs(5);

/// All partitions of this broker, and the directories that hold their logs.
pub struct ReplicaManager {
    node: NodeId,
    configs: TopicConfigs,
    directories: DataDirectories,
    moves: ActiveMoves,
    requests: RequestedDirectories,
    /// The directories requested for partitions that did not exist yet.
    early_requests: Mutex<BTreeMap<TopicPartition, Uuid>>,
    /// The targets of the moves, persisted for the next start.
    move_targets: RequestedDirectories,
    registry: PartitionRegistry,
    fetch_sessions: FetchSessionCache,
    shared: Arc<ReplicaContext>,
    lanes: Arc<FetcherManager>,
    lane_sizing: LaneSizing,
    max_lag: Duration,
    /// The latest metadata. It changes under the lock of `pending`.
    image: ArcSwap<MetadataImage>,
    assigned_count: AtomicUsize,
    /// Never held during IO.
    pending: Mutex<PendingChanges>,
    /// In the order of the directories.
    pub(crate) queues: Vec<DirectoryQueues>,
    /// Partitions whose logs could not be opened, led or followed, for any reason.
    failed: RwLock<BTreeSet<TopicIdPartition>>,
    incomplete: IncompleteReplicas,
    /// The partitions that are being reassigned, so that a heartbeat need not visit all others.
    reassigning: Mutex<BTreeMap<TopicIdPartition, ScanState>>,
    /// Notified with each heartbeat while a reassignment waits for a scan.
    pub(crate) scan_due: Notify,
    /// Whether the cluster had a bucket when the topics were last configured.
    has_bucket: AtomicBool,
}

/// The scan for damage that a replica needs before a reassignment that adds none removes another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ScanState {
    #[default]
    Unneeded,
    Due,
    Done,
}

/// The work that waits for one data directory.
pub(crate) struct DirectoryQueues {
    /// Its lock is held while the directory applies changes.
    pub(crate) unopened: OpeningQueue,
    pub(crate) removed: RemovedLogs,
    thread: Arc<DirectoryThread>,
}

/// The time over which the rates of throttled replicas are measured.
fn quota_windows(resolver: &ConfigResolver<'_>) -> QuotaWindows {
    let size = resolver.broker(broker_keys::REPLICATION_QUOTA_WINDOW_SIZE_SECONDS);
    QuotaWindows {
        count: resolver.broker(broker_keys::REPLICATION_QUOTA_WINDOW_NUM).max(1),
        size: size.max(Duration::from_secs(1)),
    }
}

fn throttled_rates(resolver: &ConfigResolver<'_>) -> ThrottleRates {
    ThrottleRates {
        leader: resolver.broker(broker_keys::LEADER_REPLICATION_THROTTLED_RATE),
        follower: resolver.broker(broker_keys::FOLLOWER_REPLICATION_THROTTLED_RATE),
        balancer: ledger::copy_rate(resolver),
    }
}

impl ReplicaManager {
    /// Creates a manager without partitions.
    pub fn new(
        node: NodeId,
        static_values: StaticValues,
        record_validation: RecordValidation,
        directories: Vec<Arc<LogDirectory>>,
    ) -> Self {
        let configs = TopicConfigs::new(node, static_values, record_validation);
        let image = MetadataImage::default();
        let resolver = configs.resolver(&image);
        let max_lag = resolver.broker(broker_keys::REPLICA_LAG_TIME_MAX_MS);
        let lane_sizing = LaneSizing::new(directories.len());
        let fetchers = *lane_sizing.range(&resolver, 0).start();
        let sessions = resolver.broker(broker_keys::MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS);
        let ids = directories.iter().map(|directory| directory.id()).collect();
        let shared = ReplicaContext::new(node, quota_windows(&resolver), ids);
        shared.throttles().set_limits(throttled_rates(&resolver));
        let queues = |directory: &Arc<LogDirectory>| DirectoryQueues {
            unopened: OpeningQueue::default(),
            removed: RemovedLogs::new(Arc::clone(directory)),
            thread: Arc::default(),
        };
        Self {
            node,
            pending: Mutex::new(PendingChanges::new(directories.len())),
            queues: directories.iter().map(queues).collect(),
            moves: ActiveMoves::default(),
            has_bucket: AtomicBool::new(false),
            requests: RequestedDirectories::of_new_replicas(&directories),
            early_requests: Mutex::new(BTreeMap::new()),
            move_targets: RequestedDirectories::of_moves(&directories),
            directories: DataDirectories::new(directories),
            registry: PartitionRegistry::default(),
            fetch_sessions: FetchSessionCache::new(sessions),
            shared: Arc::new(shared),
            lanes: Arc::new(FetcherManager::new(fetchers)),
            lane_sizing,
            max_lag,
            image: ArcSwap::default(),
            assigned_count: AtomicUsize::new(0),
            configs,
            failed: RwLock::default(),
            incomplete: IncompleteReplicas::default(),
            reassigning: Mutex::default(),
            scan_due: Notify::new(),
        }
    }

    /// Counts the producer state of all logs in `budget`. Call it before any log is opened.
    pub fn limit_producers(&self, budget: Arc<StateBudget>, clock: Arc<TrustedClock>) {
        let create = || Arc::new(ProducerMemory::new(budget, clock));
        let memory = self.shared.producers.get_or_init(create);
        for directory in self.directories() {
            directory.set_producer_budget(memory.clone());
        }
    }

    /// The configuration that a topic's logs have on this broker, or would have.
    pub fn log_config(&self, image: &MetadataImage, topic: &str) -> LogConfig {
        self.configs.topic(image, topic).log
    }

    pub fn directories(&self) -> &[Arc<LogDirectory>] {
        self.directories.all()
    }

    /// Limits all logs together to `files` open files.
    pub fn share_descriptors(&self, files: usize) {
        self.directories.share_descriptors(files);
    }

    /// Wakes one waiter when a data directory gets low or full, or has space again.
    pub async fn space_changed(&self) {
        self.directories.space_changed.notified().await;
    }

    /// The error with which records were just rejected for lack of descriptors, maps or memory.
    pub fn recent_exhaustion(&self) -> Option<StorageError> {
        self.directories.recent_exhaustion()
    }

    /// Records that a client's records were rejected for lack of descriptors, maps or memory.
    pub fn note_exhausted(&self, error: &StorageError) {
        self.directories.note_exhausted(error);
    }

    /// A partition that this broker leads.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER, UNKNOWN_TOPIC_OR_PARTITION where the topic has no such partition, or
    /// KAFKA_STORAGE_ERROR where its log could not be opened.
    pub fn leading(
        &self,
        topic_id: &Uuid,
        index: PartitionIndex,
    ) -> Result<Arc<Partition>, ErrorCode> {
        match self.registry.find(topic_id, index) {
            Some(partition) if partition.is_leading() => Ok(partition),
            _ => Err(self.missing_partition_error(topic_id, index)),
        }
    }

    /// A partition that this broker leads in the client's leader epoch; −1 matches any.
    ///
    /// # Errors
    /// FENCED_LEADER_EPOCH or UNKNOWN_LEADER_EPOCH, also from a follower, and otherwise those of
    /// [`Self::leading`].
    pub fn leading_in_epoch(
        &self,
        topic_id: &Uuid,
        index: PartitionIndex,
        epoch: LeaderEpoch,
    ) -> Result<Arc<Partition>, ErrorCode> {
        let partition = self.hosting(topic_id, index)?;
        let is_leading = partition.is_leading();
        partition.check_epoch(epoch)?;
        if is_leading { Ok(partition) } else { Err(self.missing_partition_error(topic_id, index)) }
    }

    /// A topic's partitions whose logs are open now, for a request that visits several.
    pub fn hosted_topic(&self, topic_id: &Uuid) -> Option<Arc<HostedPartitions>> {
        self.registry.topic(topic_id)
    }

    /// A partition whose log is open.
    pub fn find(&self, key: TopicIdPartition) -> Option<Arc<Partition>> {
        self.registry.find(&key.topic_id, key.partition)
    }

    /// A partition that this broker leads or follows.
    pub fn hosting(
        &self,
        topic_id: &Uuid,
        index: PartitionIndex,
    ) -> Result<Arc<Partition>, ErrorCode> {
        self.registry
            .find(topic_id, index)
            .ok_or_else(|| self.missing_partition_error(topic_id, index))
    }

    #[cold]
    pub fn missing_partition_error(&self, topic_id: &Uuid, index: PartitionIndex) -> ErrorCode {
        if self.failed.read().contains(&TopicIdPartition::new(*topic_id, index)) {
            return ErrorCode::KAFKA_STORAGE_ERROR;
        }
        for queues in &self.queues {
            queues.unopened.want(TopicIdPartition::new(*topic_id, index));
        }
        let image = self.image.load();
        match image.topic_by_id(*topic_id).map(|topic| topic.partition(index)) {
            Some(None) => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            Some(Some(_)) | None => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        }
    }

    /// The state shared by all partitions.
    pub fn shared(&self) -> &Arc<ReplicaContext> {
        &self.shared
    }

    /// `replica.lag.time.max.ms`.
    pub fn max_lag(&self) -> Duration {
        self.max_lag
    }

    /// The sessions of those that fetch from this broker.
    #[inline]
    pub fn fetch_sessions(&self) -> &FetchSessionCache {
        &self.fetch_sessions
    }

    /// The lanes in which this broker fetches from its leaders.
    pub fn lanes(&self) -> &Arc<FetcherManager> {
        &self.lanes
    }

    /// The latest metadata, which a hung directory may have yet to apply.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.image.load_full()
    }

    pub fn all(&self) -> Vec<Arc<Partition>> {
        self.registry.all()
    }

    /// The partitions that match. Much cheaper than filtering [`Self::all`], if few do.
    pub fn select(&self, matches: &dyn Fn(&Partition) -> bool) -> Vec<Arc<Partition>> {
        self.registry.select(matches)
    }

    /// The followers that do not keep up with the partitions that this broker leads, by their ids.
    pub fn slow_followers(&self) -> BTreeMap<i32, SlowFollower> {
        let mut found = BTreeMap::<i32, SlowFollower>::new();
        // A follower that lacks records either holds back the high watermark or is out of sync.
        let is_committed = |partition: &Partition| {
            let offsets = partition.reader().offsets();
            offsets.high_watermark >= offsets.log_end_offset
        };
        let mut suspects = self.select(&|it| !is_committed(it));
        for topic in self.image().topics() {
            let short = topic
                .partitions()
                .filter(|(_, it)| it.leader == self.node && it.isr.len() < it.replicas.len());
            suspects.extend(short.filter_map(|(index, _)| self.registry.find(&topic.id(), index)));
        }
        let mut seen = BTreeSet::new();
        for partition in suspects.iter().filter(|it| seen.insert(it.key())) {
            for (node, records, time) in partition.slow_followers(SLOW_AFTER) {
                let slow = SlowFollower { partitions: 1, records, seconds: time.as_secs() };
                found.entry(node.0).or_default().add(&slow);
            }
        }
        found
    }

    /// How many partitions have an open log.
    pub fn count(&self) -> usize {
        self.registry.count()
    }

    /// How many replicas the latest metadata assigns to this broker, open or not.
    pub fn assigned_count(&self) -> usize {
        self.assigned_count.load(Ordering::Relaxed)
    }

    /// How many partitions wait until their logs are opened.
    pub fn waiting_count(&self) -> usize {
        self.queues.iter().map(|it| it.unopened.waiting_count()).sum()
    }
}
