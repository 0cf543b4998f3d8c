//! All partitions of this broker. Metadata changes reach them only here: logs are opened, led or
//! followed, configured and deleted.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use milena_base::collections::{OrdMap, OrdSet};
use milena_cluster::balance::ledger;
use milena_cluster::configs::{ConfigResolver, StaticValues, broker_keys};
use milena_cluster::metadata::delta::MetadataChanges;
use milena_cluster::metadata::image::{ConfigResource, MetadataImage, STORAGE_VERSION, TopicImage};
use milena_cluster::mirror::ledger::restricts_writes;
use milena_cluster::replica::PartitionEpochState;
use milena_cluster::replica::quota::QuotaWindows;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;
use milena_reports::health::SlowFollower;
use milena_storage::{LogDirectory, RecordValidation, StorageError};
use parking_lot::{Mutex, RwLock};

use super::context::ReplicaContext;
use super::fetcher::FetcherManager;
use super::incomplete_replicas::IncompleteReplicas;
use super::log_config::TopicConfigs;
use super::partition::Partition;
use super::registry::PartitionRegistry;
use crate::replicas::disks::data_directories::DataDirectories;
use crate::replicas::disks::directory_moves::{ActiveMoves, RequestedDirectories};
use crate::replicas::disks::opening_queue::OpeningQueue;
use crate::replicas::disks::removed_logs::RemovedLogs;
use crate::replicas::throttle::replication_quotas::ThrottleRates;

mod failures;
mod incomplete;
mod relocation;
mod remote_tier;
mod roles;

/// The number of logs opened before a broker starts serving. The others are opened while it serves,
/// starting with those that clients request.
const OPENED_AT_START: usize = 2_048;
/// The number of new logs that a metadata change creates before the next one is applied. The others
/// are queued in the same way.
const CREATED_AT_ONCE: usize = 1_024;
/// The number of logs opened per batch after that. Metadata changes wait for a batch.
const OPENED_TOGETHER: usize = 256;
/// The number of logs deleted per batch. A shutdown waits for a batch.
const DELETED_TOGETHER: usize = 64;

/// A follower that has lagged for longer than this counts as slow.
const SLOW_AFTER: Duration = Duration::from_secs(5);

/// All partitions of this broker, and the directories that hold their logs.
pub struct ReplicaManager {
    node: NodeId,
    configs: TopicConfigs,
    directories: DataDirectories,
    moves: ActiveMoves,
    requests: RequestedDirectories,
    /// The targets of the moves, persisted for the next start.
    move_targets: RequestedDirectories,
    registry: PartitionRegistry,
    shared: Arc<ReplicaContext>,
    lanes: Arc<FetcherManager>,
    max_lag: Duration,
    /// The metadata that was applied last.
    image: ArcSwap<MetadataImage>,
    /// Partitions whose logs are not open yet. Its lock is held while the registry is changed.
    unopened: OpeningQueue,
    removed: RemovedLogs,
    /// Partitions whose logs could not be opened, led or followed, for any reason.
    failed: RwLock<OrdSet<TopicIdPartition>>,
    incomplete: IncompleteReplicas,
    /// The replicas that replace others in reassignments, until they are known to be synced.
    replacements: Mutex<OrdSet<TopicIdPartition>>,
    /// Whether the cluster had a bucket when the topics were last configured.
    has_bucket: AtomicBool,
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
        let fetchers = resolver.broker(broker_keys::NUM_REPLICA_FETCHERS);
        let ids = directories.iter().map(|directory| directory.id()).collect();
        let shared = ReplicaContext::new(node, quota_windows(&resolver), ids);
        shared.throttles().set_limits(throttled_rates(&resolver));
        Self {
            node,
            moves: ActiveMoves::default(),
            has_bucket: AtomicBool::new(false),
            requests: RequestedDirectories::of_new_replicas(&directories),
            move_targets: RequestedDirectories::of_moves(&directories),
            directories: DataDirectories::new(directories),
            registry: PartitionRegistry::default(),
            shared: Arc::new(shared),
            lanes: Arc::new(FetcherManager::new(fetchers)),
            max_lag,
            image: ArcSwap::default(),
            configs,
            unopened: OpeningQueue::default(),
            removed: RemovedLogs::default(),
            failed: RwLock::default(),
            incomplete: IncompleteReplicas::default(),
            replacements: Mutex::default(),
        }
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

    /// Starts to load what an operation touches in these partitions of a topic.
    pub fn prefetch(
        &self,
        topic_id: &Uuid,
        indexes: impl Iterator<Item = PartitionIndex> + Clone,
        access: milena_storage::Access,
    ) {
        self.registry.prefetch(topic_id, indexes, access);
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

    fn missing_partition_error(&self, topic_id: &Uuid, index: PartitionIndex) -> ErrorCode {
        if self.failed.read().contains(&TopicIdPartition::new(*topic_id, index)) {
            return ErrorCode::KAFKA_STORAGE_ERROR;
        }
        self.unopened.want(TopicIdPartition::new(*topic_id, index));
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

    /// The lanes in which this broker fetches from its leaders.
    pub fn lanes(&self) -> &Arc<FetcherManager> {
        &self.lanes
    }

    /// The metadata that was applied last.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.image.load_full()
    }

    pub fn all(&self) -> Vec<Arc<Partition>> {
        self.registry.all()
    }

    /// The followers that do not keep up with the partitions that this broker leads, by their ids.
    pub fn slow_followers(&self) -> OrdMap<i32, SlowFollower> {
        let mut found = OrdMap::<i32, SlowFollower>::new();
        for partition in self.all() {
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

    /// How many partitions wait until their logs are opened.
    pub fn waiting_count(&self) -> usize {
        self.unopened.waiting_count()
    }

    /// Applies the first image after the start. Where there are many logs, most are opened later,
    /// by [`ReplicaManager::open_next`].
    pub fn begin(&self, image: &Arc<MetadataImage>, changes: &MetadataChanges) {
        self.removed.delete_leftovers(&self.directories, |key| {
            let partition = image.partition(key.topic_id, key.partition);
            partition.is_some_and(|partition| partition.replicas.contains(&self.node))
        });
        self.apply_image(image, changes, true);
    }

    /// Applies a new metadata image to the partitions. The logs of removed ones are deleted later,
    /// by [`ReplicaManager::delete_next`].
    pub fn apply(&self, image: &Arc<MetadataImage>, changes: &MetadataChanges) {
        self.apply_image(image, changes, false);
    }

    fn apply_image(&self, image: &Arc<MetadataImage>, changes: &MetadataChanges, is_first: bool) {
        let logs = if is_first { OPENED_AT_START } else { CREATED_AT_ONCE };
        let mut unopened = self.unopened.lock();
        let level = image.feature(STORAGE_VERSION);
        let previous = self.image.swap(Arc::clone(image));
        if restricts_writes(image) && (is_first || !restricts_writes(&previous)) {
            for error in self.directories().iter().filter_map(|it| it.guard_mirrors().err()) {
                warn!(%error, "cannot keep earlier releases from opening a data directory");
            }
        }
        if previous.feature(STORAGE_VERSION) != level {
            let is_wanted =
                self.configs.resolver(image).broker(broker_keys::MILENA_LOG_FAST_WRITES_ENABLE);
            self.directories().iter().for_each(|it| it.set_fast_writes(is_wanted && level > 0));
        }
        for (topic_id, name) in &changes.removed_topics {
            for key in unopened.remove_topic(*topic_id) {
                self.removed.add_unopened(name, key);
            }
            self.failed.write().retain(|key| key.topic_id != *topic_id);
            self.requests.forget(|key| key.topic_id == *topic_id);
            self.move_targets.forget(|key| key.topic_id == *topic_id);
            self.configs.forget_topic(name);
            for hosted in self.registry.remove_topic(*topic_id) {
                self.discard(hosted);
            }
        }
        if !changes.removed_topics.is_empty() {
            // Before the client gets its response.
            self.removed.write_file(&self.directories);
        }
        self.note_synced_topics(image, changes, is_first);
        self.apply_roles(&mut unopened, image, &changes.partitions, logs, is_first);
        self.discard_undelivered_records(image, changes);
        drop(unopened);
        self.configure(image, changes);
        self.update_brokers(image, changes);
        self.lanes.announce();
    }

    /// Notifies leaders and followers of brokers that came, went or re-registered.
    fn update_brokers(&self, image: &MetadataImage, changes: &MetadataChanges) {
        if changes.brokers.is_empty() {
            return;
        }
        for id in &changes.brokers {
            self.lanes.retry_leader(*id);
        }
        for partition in self.registry.all().iter().filter(|partition| partition.is_leading()) {
            let (topic_id, index) = (partition.topic_id(), partition.index());
            let is_notified =
                changes.partitions.get(&topic_id).is_some_and(|it| it.contains(&index));
            let standing = PartitionEpochState::of(image, topic_id, index).filter(|standing| {
                !is_notified && standing.replicas.iter().any(|id| changes.brokers.contains(id))
            });
            if let Some(standing) = standing {
                partition.learn(standing);
            }
        }
    }

    /// Quarantines the logs of partitions that this broker does not host, such as those of a topic
    /// that was deleted while it was down. The image must be from this run, or partitions that it
    /// does not know yet would be quarantined too.
    pub fn quarantine_stray_logs(&self, image: &MetadataImage) {
        self.directories.quarantine_stray_logs(|name, index| {
            let known = image.topic(name).and_then(|topic| topic.partition(index));
            known.is_some_and(|known| known.replicas.contains(&self.node))
        });
    }

    /// Quarantines the logs that could not be deleted or quarantined for lack of space or
    /// descriptors. Blocks.
    pub fn retry_stray_logs(&self) {
        if self.directories.has_leftovers.swap(false, Ordering::Relaxed) {
            // No newer image may add a replica meanwhile.
            let _unopened = self.unopened.lock();
            self.quarantine_stray_logs(&self.image());
        }
    }

    /// Waits until new logs are queued for opening.
    pub async fn has_unopened(&self) {
        self.unopened.grew().await;
    }

    /// Requeues the logs that could not be opened for a reason that may pass.
    pub fn retry_failed_logs(&self) {
        self.unopened.lock().retry_deferred();
    }

    /// Opens the next queued logs.
    pub fn open_next(&self) {
        let mut unopened = self.unopened.lock();
        // Read under the lock: an older image may name leaders that have changed since.
        let image = &self.image();
        let mut partitions: OrdMap<Uuid, OrdSet<PartitionIndex>> = OrdMap::new();
        for TopicIdPartition { topic_id, partition: index } in unopened.take_next(OPENED_TOGETHER) {
            partitions.entry(topic_id).or_default().insert(index);
        }
        self.apply_roles(&mut unopened, image, &partitions, usize::MAX, true);
        self.lanes.announce();
    }

    /// Waits until logs are queued for deletion.
    pub async fn has_removed(&self) {
        self.removed.added().await;
    }

    /// Deletes the next logs of removed partitions, and returns whether more may be queued. Blocks.
    pub fn delete_next(&self) -> bool {
        self.removed.delete_next(&self.directories, DELETED_TOGETHER)
    }

    fn configure(&self, image: &MetadataImage, changes: &MetadataChanges) {
        if changes.configs.is_empty() && !changes.features {
            return;
        }
        let brokers_changed =
            changes.configs.iter().any(|resource| resource.kind == ConfigResource::BROKER);
        let bucket_changed = self.note_bucket(image);
        let changed = |topic: &TopicImage| {
            brokers_changed
                || bucket_changed
                || changes.features
                || changes.configs.contains(&ConfigResource::topic(topic.name().clone()))
        };
        let resolver = self.configs.resolver(image);
        if self.lanes.resize(resolver.broker(broker_keys::NUM_REPLICA_FETCHERS)) {
            for partition in self.registry.all().iter().filter(|it| !it.is_leading()) {
                self.lanes.assign(partition, partition.leader());
            }
        }
        if self.shared.throttles().set_limits(throttled_rates(&resolver)) {
            self.lanes.wake_all_throttled();
        }
        for topic in image.topics().filter(|topic| changed(topic)) {
            let config = self.configs.topic(image, topic.name());
            for partition in self.registry.of_topic(topic.id()) {
                partition.tier().set_switched_off(config.is_switched_off);
                partition.configure(config.log.clone(), config.leader);
                let placed = topic.partition(partition.index());
                partition.update_synced_mark(placed.map_or(0, |it| it.replicas.len()));
                // Partitions whose records are all synced have lanes of their own.
                self.lanes.reassign_lane(&partition);
                self.throttle(&partition, &config);
                self.configure_tiering(&partition, &config);
            }
        }
    }
}
