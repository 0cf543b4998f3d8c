//! The coordinators of one kind on this broker: one for each partition of their topic that the
//! broker leads. Each is loaded for its first request, or when the broker becomes the leader.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::coordinator::placement::{first_partition_for, may_have_legacy_keys};
use milena_cluster::coordinator::{CoordinatorMachine, belongs, partition_for};
use milena_cluster::metadata::image::MetadataImage;
use milena_coordinators::key_migration::LogEntry;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, PartitionIndex, Timestamp, Uuid};
use milena_replication::replicas::event_digest::PartitionEvent;
use milena_replication::replicas::partition::Partition;
use milena_runtime::system::{blocking, tasks};
use milena_runtime::telemetry::otlp::stages;
use parking_lot::Mutex;
use tokio::sync::{MutexGuard, OnceCell, OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::growth::GrowthLimits;
use super::internal_topic::InternalTopic;
use super::key_migration::{KeyMigration, PartitionMigration, spawn_follow_up};
use super::load;
use super::resources::CoordinatorResources;
use super::shard::{CoordinatorShard, EffectHandler, ShardContext};

/// Creates the machine for a partition, before its records are replayed.
type MachineFactory<M> = Box<dyn Fn(&Partition) -> M + Send + Sync>;
type ShardSlot<M> = Arc<OnceCell<Arc<CoordinatorShard<M>>>>;

/// The backoff after a failed load. Requests in between are rejected immediately.
const LOAD_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long a load waits for others, whose disk may hang.
const LOAD_TURN_TIMEOUT: Duration = Duration::from_secs(30);
/// A node has the memory for at least one such part of its partitions, however few it leads.
const LEAST_PORTION: usize = 4;

pub struct CoordinatorShards<M: CoordinatorMachine> {
    topic: InternalTopic,
    resources: CoordinatorResources,
    make: MachineFactory<M>,
    effects: EffectHandler<M>,
    /// None for a topic that the first release did not have.
    migration: Option<KeyMigration>,
    slots: Mutex<BTreeMap<PartitionIndex, ShardSlot<M>>>,
    failed: Mutex<BTreeMap<PartitionIndex, FailedLoad>>,
    /// The MiB of logs that may be replayed at once, and how many of them are free.
    loads: (u32, Arc<Semaphore>),
    listing: tokio::sync::Mutex<()>,
    started_at: tokio::time::Instant,
}

struct FailedLoad {
    topic_id: Uuid,
    tried_at: tokio::time::Instant,
    reason: String,
}

enum LoadError {
    /// The partition's own log cannot be read.
    Unreadable(String),
    /// The keys that move to the partition cannot be copied yet.
    Migration(String),
}

#[derive(Debug)]
pub struct LoadedShards<M: CoordinatorMachine> {
    pub shards: Vec<Arc<CoordinatorShard<M>>>,
    /// Why another one could not be loaded, if that happened.
    pub missing: Option<ErrorCode>,
}

impl<M: CoordinatorMachine> CoordinatorShards<M> {
    /// Creates the set, without loading any coordinator.
    pub fn new(
        topic: InternalTopic,
        resources: CoordinatorResources,
        make: impl Fn(&Partition) -> M + Send + Sync + 'static,
        effects: impl Fn(&Arc<CoordinatorShard<M>>, M::Effect) + Send + Sync + 'static,
    ) -> Self {
        let limits =
            M::STATES.iter().map(|it| resources.growth.budget(*it).level().limit_bytes >> 20);
        let load_mib = u16::try_from(limits.max().unwrap_or(0)).unwrap_or(u16::MAX).max(1);
        Self {
            topic,
            resources,
            make: Box::new(make),
            effects: Arc::new(effects),
            migration: None,
            slots: Mutex::default(),
            failed: Mutex::default(),
            loads: (load_mib.into(), Arc::new(Semaphore::new(load_mib.into()))),
            listing: tokio::sync::Mutex::default(),
            started_at: tokio::time::Instant::now(),
        }
    }

    /// Returns the time to record on a batch that is appended now.
    pub(super) fn stamp(&self) -> Timestamp {
        self.resources.metadata.clock().stamp()
    }

    /// Makes them follow the cluster's key placement, and migrate keys when it changes.
    pub(super) fn with_migration(self, migration: KeyMigration) -> Self {
        Self { migration: Some(migration), ..self }
    }

    pub fn growth(&self) -> &GrowthLimits {
        &self.resources.growth
    }

    /// Waits until no other client lists the state of all coordinators, which copies much of it.
    pub async fn listing_turn(&self) -> MutexGuard<'_, ()> {
        self.listing.lock().await
    }

    /// The name of the topic that they write.
    pub fn topic(&self) -> &'static str {
        self.topic.name
    }

    /// Creates their topic if there is none, and returns its number of partitions.
    ///
    /// # Errors
    /// COORDINATOR_NOT_AVAILABLE if the controller does not create it.
    pub async fn ensure_topic(&self) -> Result<usize, ErrorCode> {
        self.topic.ensure(&self.resources).await
    }

    /// The broker that coordinates a group or a transactional id: [`NodeId::NONE`] while the
    /// partition has no leader, none if there is no topic yet.
    pub fn leader_of(&self, key: &str) -> Option<NodeId> {
        self.leader_in(&self.resources.metadata.image(), key)
    }

    /// As [`CoordinatorShards::leader_of`], in a given image.
    pub fn leader_in(&self, image: &MetadataImage, key: &str) -> Option<NodeId> {
        let topic = image.topic(self.topic.name)?;
        let index = partition_for(key, topic.partitions().len());
        Some(topic.partition(index)?.leader)
    }

    /// The partition in which the first release kept a key, if that has moved.
    pub fn former_partition_of(&self, key: &str) -> Option<PartitionIndex> {
        let image = self.resources.metadata.image();
        let topic = image.topic(self.topic.name).filter(|it| may_have_legacy_keys(it.id()))?;
        let count = topic.partitions().len();
        Some(first_partition_for(key, count)).filter(|it| *it != partition_for(key, count))
    }

    /// The coordinator of a group or a transactional id. Waits while it is being loaded.
    ///
    /// # Errors
    /// NOT_COORDINATOR if this broker does not lead the partition, COORDINATOR_NOT_AVAILABLE if the
    /// partition cannot be read.
    pub async fn of_key(&self, key: &str) -> Result<Arc<CoordinatorShard<M>>, ErrorCode> {
        let count = self.topic.count(&self.resources).ok_or(ErrorCode::NOT_COORDINATOR)?;
        self.of_partition(partition_for(key, count)).await
    }

    pub async fn of_partition(
        &self,
        index: PartitionIndex,
    ) -> Result<Arc<CoordinatorShard<M>>, ErrorCode> {
        let topic_id =
            self.resources.metadata.image().topic(self.topic.name).map(|topic| topic.id());
        let topic_id = topic_id.ok_or(ErrorCode::NOT_COORDINATOR)?;
        let partition = self
            .resources
            .replicas
            .leading(&topic_id, index)
            .map_err(|_| ErrorCode::NOT_COORDINATOR)?;
        let slot = self.slot(index, &partition);
        let _stage = slot.get().is_none().then(|| stages::begin("load the coordinator"));
        let shard = slot.get_or_try_init(|| self.load(partition)).await?;
        Ok(Arc::clone(shard))
    }

    /// Returns all coordinators on this broker, loading them as needed. One that fails to load does
    /// not affect the others.
    pub async fn all(&self) -> LoadedShards<M> {
        let mut all = LoadedShards { shards: Vec::new(), missing: None };
        for index in 0..self.topic.count(&self.resources).unwrap_or(0) {
            let index = PartitionIndex(i32::try_from(index).unwrap_or(i32::MAX));
            match self.of_partition(index).await {
                Ok(shard) => all.shards.push(shard),
                // Another broker leads the partition.
                Err(ErrorCode::NOT_COORDINATOR) => {}
                Err(code) => all.missing = Some(code),
            }
        }
        all
    }

    pub fn loaded(&self) -> Vec<Arc<CoordinatorShard<M>>> {
        let loaded: Vec<_> =
            self.slots.lock().values().filter_map(|slot| slot.get().cloned()).collect();
        loaded.into_iter().filter(|shard| !shard.is_stopped()).collect()
    }

    /// Stops the coordinators of partitions that this broker does not lead any more, or leads in a
    /// new epoch. Their clients look for the new coordinator.
    pub fn resign(&self) {
        self.set_portions();
        for shard in self.loaded().into_iter().filter(|shard| !shard.is_current()) {
            shard.partition().notify(PartitionEvent::CoordinatorEnded);
            if shard.partition().is_blocked() {
                // Its slot stays, so that no successor is loaded before its last append.
                tasks::spawn(async move {
                    shard.partition().unblocked().await;
                    shard.end();
                });
            } else {
                shard.end();
            }
        }
        self.slots.lock().retain(|_, slot| slot.get().is_none_or(|it| !it.is_stopped()));
    }

    /// Keeps memory free for the coordinators that a failover may bring.
    fn set_portions(&self) {
        let (image, node) =
            (self.resources.metadata.image(), self.resources.replicas.shared().node());
        let (mut led, mut hosted) = (0, 0_usize);
        for (_, partition) in
            image.topic(self.topic.name).into_iter().flat_map(|it| it.partitions())
        {
            led += usize::from(partition.leader == node);
            hosted += usize::from(partition.replicas.contains(&node));
        }
        let led = hosted.div_ceil(LEAST_PORTION).max(led);
        M::STATES.iter().for_each(|state| self.growth().budget(*state).set_portion(led, hosted));
    }

    /// Waits until few other logs are replayed. Until it is compacted, a log builds up deleted
    /// state once more, and that of all logs together may not fit.
    async fn load_turn(&self, partition: &Partition) -> Option<OwnedSemaphorePermit> {
        let (all_mib, free) = &self.loads;
        let mib = u32::try_from(partition.reader().size_bytes() >> 20).unwrap_or(u32::MAX);
        let turn = Arc::clone(free).acquire_many_owned(mib.min(*all_mib));
        timeout(LOAD_TURN_TIMEOUT, turn).await.ok()?.ok()
    }

    /// Returns the slot for a partition's coordinator. Evicts a coordinator that has stopped, or
    /// belonged to a deleted topic of the same name.
    fn slot(&self, index: PartitionIndex, partition: &Arc<Partition>) -> ShardSlot<M> {
        loop {
            let mut slots = self.slots.lock();
            let slot = slots.entry(index).or_default();
            if let Some(shard) = slot.get().filter(|shard| !shard.is_stopped())
                && (!Arc::ptr_eq(shard.partition(), partition) || !shard.is_current())
            {
                let shard = Arc::clone(shard);
                // This may wait for its disk, and the other coordinators must not.
                drop(slots);
                shard.end();
                continue;
            }
            if slot.get().is_some_and(|shard| shard.is_stopped()) {
                *slot = ShardSlot::default();
            }
            return Arc::clone(slot);
        }
    }

    async fn load(&self, partition: Arc<Partition>) -> Result<Arc<CoordinatorShard<M>>, ErrorCode> {
        let (index, topic_id) = (partition.index(), partition.topic_id());
        let is_too_soon = self.failed.lock().get(&index).is_some_and(|failed| {
            failed.topic_id == topic_id && failed.tried_at.elapsed() < LOAD_RETRY_INTERVAL
        });
        if is_too_soon {
            return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        let epoch = partition.leader_epoch();
        match self.read(&partition, epoch).await {
            // Another leader may have written records during the load.
            _ if !partition.is_leading() || partition.leader_epoch() != epoch => {
                Err(ErrorCode::NOT_COORDINATOR)
            }
            Ok((machine, migration)) => {
                self.failed.lock().remove(&index);
                self.set_portions();
                let context = ShardContext {
                    metadata: Arc::clone(&self.resources.metadata),
                    effects: Arc::clone(&self.effects),
                    growth: Arc::clone(&self.resources.growth),
                    compression: self.topic.compression,
                    commit_timeout: self.topic.commit_timeout,
                    started_at: self.started_at,
                };
                let shard = CoordinatorShard::begin(partition, epoch, machine, context);
                if let Some(migration) = migration {
                    spawn_follow_up(migration, &shard);
                }
                Ok(shard)
            }
            Err(error) => {
                self.note_failure(&partition, error);
                Err(ErrorCode::COORDINATOR_NOT_AVAILABLE)
            }
        }
    }

    /// Remembers a failed load, and logs it unless the last one failed for the same reason.
    fn note_failure(&self, partition: &Partition, error: LoadError) {
        let is_waiting = matches!(error, LoadError::Migration(_));
        let (LoadError::Unreadable(reason) | LoadError::Migration(reason)) = error;
        let mut failed = self.failed.lock();
        if failed.get(&partition.index()).is_none_or(|before| before.reason != reason) {
            if is_waiting {
                warn!(%partition, reason, "a coordinator is waiting to migrate its groups or ids");
            } else {
                error!(%partition, reason, "cannot load a coordinator");
            }
        }
        let (topic_id, tried_at) = (partition.topic_id(), tokio::time::Instant::now());
        failed.insert(partition.index(), FailedLoad { topic_id, tried_at, reason });
    }

    /// Replays a partition into a new machine, after the keys that move to it have been copied.
    async fn read(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
    ) -> Result<(M, Option<PartitionMigration>), LoadError> {
        let (machine, migration) = self.replay(partition, epoch).await?;
        if let Some(migration) = &migration
            && migration.copy().await.map_err(LoadError::Migration)?
        {
            drop(machine);
            return self.replay(partition, epoch).await;
        }
        Ok((machine, migration))
    }

    async fn replay(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
    ) -> Result<(M, Option<PartitionMigration>), LoadError> {
        let mut machine = (self.make)(partition);
        let (source, index) = (Arc::clone(partition), partition.index());
        let count = self.topic.count(&self.resources).unwrap_or(1);
        let migration = self.migration.as_ref();
        let mut migration = migration.and_then(|it| it.of_partition(partition, epoch, count));
        let turn = self.load_turn(partition).await;
        let loaded = blocking::spawn(move || {
            let _turn = turn;
            let last_gap = load::read_log(source.reader(), &mut |entry| {
                if let Some(migration) = &mut migration {
                    migration.apply(entry);
                }
                match entry {
                    LogEntry::Record { record, timestamp, .. } => {
                        if belongs::<M>(record.key, index, count) {
                            machine.replay_with_timestamp(record, timestamp);
                        }
                    }
                    LogEntry::Marker { producer, is_commit } => {
                        machine.replay_marker(producer, is_commit);
                    }
                }
            })?;
            if let Some(offset) = last_gap {
                machine.replay_loss(offset);
            }
            Ok((machine, migration))
        });
        loaded.await.unwrap_or_else(|error| Err(error.to_string())).map_err(LoadError::Unreadable)
    }
}

impl<M: CoordinatorMachine> fmt::Debug for CoordinatorShards<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CoordinatorShards({})", self.topic.name)
    }
}

#[cfg(test)]
mod tests;
