//! Copies the keys that move to a partition, before its coordinator serves.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use milena_cluster::coordinator::placement::{may_have_legacy_keys, paired_partition};
use milena_cluster::metadata::image::MetadataImage;
use milena_coordinators::key_migration::{
    CopyProgress, LogEntry, MigrationRecord, MovedKeys, StateKind, completion_record, plan_copy,
};
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Sequence};
use milena_protocol::partition::TopicIdPartition;
use milena_protocol::record::{BatchBuilder, BatchOptions};
use milena_replication::peers::{BrokerConnectionPool, BrokerConnector, PeerPurpose};
use milena_replication::replicas::ReplicaManager;
use milena_replication::replicas::error_codes::produce_code;
use milena_replication::replicas::partition::Partition;
use milena_replication::replicas::replica_syncs::sync_in_sync_replicas;
use milena_runtime::config::Config;
use milena_runtime::system::blocking;
use milena_runtime::system::clock::WallClock;
use tokio::time::timeout;

use super::super::load;
use super::super::resources::CoordinatorResources;
use super::partition_reader::PartitionReader;

/// The size at which a batch is closed, so that no batch is much larger than those that the records
/// came from.
const BATCH_BYTES: usize = 16 << 10;
/// How long the copies may take to be replicated and synced.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The dependencies for migrating one coordinator topic.
#[derive(Clone)]
pub struct KeyMigration {
    kind: StateKind,
    replicas: Arc<ReplicaManager>,
    connector: BrokerConnector,
}

impl KeyMigration {
    pub fn new(kind: StateKind, config: &Config, resources: &CoordinatorResources) -> Self {
        let metadata = Arc::clone(&resources.metadata);
        let connector = BrokerConnector::new(PeerPurpose::KeyMigration, config, metadata);
        Self { kind, replicas: Arc::clone(&resources.replicas), connector }
    }

    /// Returns the migration of a partition that this broker leads in `epoch`, in a topic of
    /// `count` partitions, or `None` if no key moves.
    pub fn of_partition(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
        count: usize,
    ) -> Option<PartitionMigration> {
        let paired = paired_partition(partition.index(), count);
        let has_moves = paired != partition.index() && may_have_legacy_keys(partition.topic_id());
        has_moves.then(|| PartitionMigration {
            topic: self.clone(),
            partition: Arc::clone(partition),
            epoch,
            paired,
            count,
            incoming: CopyProgress::default(),
            outgoing: MovedKeys::new(paired, count),
        })
    }
}

/// The migration of one partition, which is the target of some keys and the source of others.
pub struct PartitionMigration {
    topic: KeyMigration,
    pub(super) partition: Arc<Partition>,
    epoch: LeaderEpoch,
    pub(super) paired: PartitionIndex,
    pub(super) count: usize,
    /// The progress of the keys that come from the paired partition.
    pub(super) incoming: CopyProgress,
    /// The keys that have left for the paired partition.
    pub(super) outgoing: MovedKeys,
}

impl PartitionMigration {
    /// Applies the next entry of the partition's own log.
    pub fn apply(&mut self, entry: LogEntry<'_>) {
        self.incoming.apply(entry);
        self.outgoing.apply(entry);
    }

    /// Copies the keys from the paired partition, unless the log shows that this is done. Returns
    /// whether it appended state, which the caller has to replay.
    ///
    /// # Errors
    /// When the paired partition cannot be read or the copies cannot be committed. The coordinator
    /// must not serve then.
    pub fn copy(&self) -> BoxFuture<'_, Result<bool, String>> {
        Box::pin(async move {
            if self.incoming.is_copied() {
                return Ok(false);
            }
            let records = self.plan().await?;
            if !records.is_empty() {
                self.append(&records)?;
                self.sync().await?;
                let (partition, source, records) = (&self.partition, self.paired.0, records.len());
                info!(%partition, source, records, "migrated coordinator state of 0.1.0");
            }
            if let Err(reason) = self.append(&[completion_record(WallClock.now())]) {
                // If nothing was copied, a second check cannot resurrect anything.
                if !records.is_empty() {
                    return Err(reason);
                }
            }
            Ok(!records.is_empty())
        })
    }

    async fn plan(&self) -> Result<Vec<MigrationRecord>, String> {
        let mut source = MovedKeys::new(self.partition.index(), self.count);
        let mut target = source.clone();
        let mut reader = self.reader(self.paired, Offset::ZERO);
        reader.read_to_end(&mut |entry| source.apply(entry)).await?;
        // Even with an empty source, the target may hold half of an earlier copy.
        let (kind, partition) = (self.topic.kind, Arc::clone(&self.partition));
        let planned = blocking::spawn(move || {
            load::read_log(partition.reader(), &mut |entry| target.apply(entry))?;
            Ok(plan_copy(kind, &source, &target))
        });
        planned.await.unwrap_or_else(|error| Err(error.to_string()))
    }

    /// Waits until the log is replicated and on stable storage: the source deletes state of any age
    /// once it sees the completion record, and a power failure must not lose the copies then.
    async fn sync(&self) -> Result<(), String> {
        let mut requirement = self.partition.acknowledgement_of_all();
        requirement.must_flush = true;
        match timeout(COMMIT_TIMEOUT, self.partition.acknowledged(requirement)).await {
            Ok(result) => result.map_err(|error| format!("the copies are not committed: {error}")),
            Err(_) => Err("the copies were not committed in time".to_owned()),
        }
    }

    pub(super) fn image(&self) -> Arc<MetadataImage> {
        self.topic.replicas.image()
    }

    /// Has the in-sync replicas of the paired partition sync its log. Without its completion
    /// record, it would copy the deletion of the keys that it has taken over.
    pub(super) async fn sync_paired(&self, image: &MetadataImage) -> Result<(), String> {
        let brokers = BrokerConnectionPool::new(self.topic.connector.clone());
        let paired = [TopicIdPartition::new(self.partition.topic_id(), self.paired)];
        sync_in_sync_replicas(&brokers, image, &paired, Duration::ZERO).await
    }

    /// Creates a reader for a partition of the same topic.
    pub(super) fn reader(&self, index: PartitionIndex, from: Offset) -> PartitionReader {
        let KeyMigration { replicas, connector, .. } = self.topic.clone();
        PartitionReader::new(replicas, connector, &self.partition, index, from)
    }

    /// Appends records to the partition, bypassing its coordinator.
    pub(super) fn append(&self, records: &[MigrationRecord]) -> Result<(), String> {
        let mut records = records.iter().peekable();
        while let Some(transaction) = records.peek().map(|first| first.transaction) {
            let mut options = BatchOptions { base_sequence: Sequence::NONE, ..Default::default() };
            if let Some(producer) = transaction {
                options.producer_id = producer.id;
                options.producer_epoch = producer.epoch;
                options.is_transactional = true;
            }
            let mut batch = BatchBuilder::new(options);
            while let Some(next) = records.next_if(|next| {
                let bytes = next.record.value.as_ref().map_or(0, |value| value.len());
                let fits = batch.uncompressed_bytes() + bytes <= BATCH_BYTES;
                next.transaction == transaction && (fits || batch.record_count() == 0)
            }) {
                let (key, value) = (&next.record.key, next.record.value.as_deref());
                batch.append(next.timestamp, Some(key), value, &[]);
            }
            let batch = batch.build().map_err(|error| error.to_string())?;
            let appended =
                self.partition.append_as_coordinator(&batch, self.epoch, WallClock.now());
            appended.map_err(|error| format!("cannot append: {}", produce_code(&error)))?;
        }
        Ok(())
    }
}
