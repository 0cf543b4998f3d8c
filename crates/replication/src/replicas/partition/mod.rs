//! One partition on this broker: its log, the broker's role in it, and the requests that wait.
//!
//! One lock guards all state that changes together, `ReplicaState`. It is held for checks and for
//! the copy into the log, never across an await. Readers take no lock: the log, the leadership, the
//! last stable offset and the throttle publish what they need.
//!
//! | file | responsibility |
//! |---|---|
//! | `role_changes` | becomes leader or follower, or retires |
//! | `append` | appends batches of clients and coordinators |
//! | `acknowledge` | decides when an append is acknowledged |
//! | `disk_waits` | keeps threads away from a disk that does not respond |
//! | `read` | reads records that are in memory |
//! | `inherited` | ends transactions of earlier leaders that have lost their markers |
//! | `log_sync` | syncs the log for steps that rely on it |
//! | `followers` | serves the replicas that follow this leader |
//! | `follow` | fetches from the leader and applies its responses |
//! | `completeness` | tracks a log that may lack records |
//! | `deletion` | deletes the oldest records |
//! | `remote_tier` | continues the log at the end of the bucket |
//! | `mirror` | appends the batches of another cluster, and cuts a diverged tail |
//! | `relocation` | switches to a log in another directory |

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use milena_cluster::time::MonotonicTime;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;
use milena_protocol::record::schema_validation::SchemaValidation;
use milena_storage::{ActiveProducer, CompactionHandle, Log, LogReader, LogSyncs};
use parking_lot::RwLock;

use super::context::ReplicaContext;
use super::event_digest::PartitionEvent;
use super::partition_waiters::PartitionWaiters;
use super::replica_state::ReplicaState;
use super::tier_link::TierLink;
pub use crate::replicas::leader::append_result::{AppendReceipt, ProduceError};
use crate::replicas::leader::leadership::Leadership;
pub use crate::replicas::leader::pending_acks::{AckRequirement, NotAcknowledged};
use crate::replicas::leader::stable_offset::UndecidedFrom;
pub use crate::replicas::leader::transaction_gate::TxnMarker;
use crate::replicas::throttle::partition_throttle::PartitionThrottle;
use milena_runtime::system::thread_work::Work;
use milena_runtime::system::watched_lock::WatchedLock;
use milena_runtime::telemetry::metrics::{Metrics, TopicCounters};
use milena_runtime::telemetry::names::PartitionName;

mod acknowledge;
mod append;
mod completeness;
pub mod deletion;
mod disk_waits;
pub(super) mod follow;
pub mod followers;
pub mod inherited;
mod log_sync;
pub mod mirror;
mod read;
mod relocation;
mod remote_tier;
mod role_changes;

/// A partition's identity and initial directory.
#[derive(Clone, Debug)]
pub struct PartitionIdentity {
    pub topic: Text,
    pub topic_id: Uuid,
    pub index: PartitionIndex,
    /// The directory that holds its log.
    pub directory_id: Uuid,
}

/// The location of a partition's log.
#[derive(Clone, Copy, Debug)]
struct LogPlace {
    directory: Uuid,
    /// The directory reported to the controller. Shortly before a move completes, this is the new
    /// one.
    announced: Uuid,
}

/// A partition whose log this broker keeps.
// With thousands of partitions no visit finds one in the cache, so its fields are in the order of
// their use: what only leaders read, what followers read too, the locked state, and the rest.
#[repr(C)]
pub struct Partition {
    counters: OnceLock<TopicCounters>,
    context: Arc<ReplicaContext>,
    /// The index of its directory's gate in the context.
    gate_index: AtomicUsize,
    reader: LogReader,
    undecided: UndecidedFrom,
    leadership: Leadership,
    is_retired: AtomicBool,
    /// Whether the topic has `flush.messages=1`, or this replica replaces another.
    is_durable: AtomicBool,
    /// Spares the producers of other topics a look at the log's configuration.
    validates_schemas: AtomicBool,
    is_compacted: AtomicBool,
    is_mirror: AtomicBool,
    /// Whether the log has lost records that other replicas may have.
    may_lack_records: AtomicBool,
    /// Whether the log is from an earlier process, and the partition has had no leader since.
    awaits_first_leader: AtomicBool,
    tier: TierLink,
    throttle: PartitionThrottle,
    /// Requests that wait for the high watermark, the log's start or another leader.
    progress: PartitionWaiters,
    /// Fetches of followers, which wait for the log's end.
    log_end_waiters: PartitionWaiters,
    state: WatchedLock<ReplicaState>,
    identity: PartitionIdentity,
    place: RwLock<LogPlace>,
    syncs: Arc<LogSyncs>,
    /// Transactions that began below this offset count as inherited, because one lacks its marker.
    orphans_end: AtomicI64,
}

/// The replica that leads after a loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextLeader {
    This,
    Other { skips_offsets: bool },
}

impl Partition {
    /// Takes a log into service. The partition has no leader until one is set.
    pub fn host(identity: PartitionIdentity, log: Log, context: Arc<ReplicaContext>) -> Self {
        let reader = LogReader::clone(&log.reader());
        let syncs = context.group_commit.register(&log);
        let is_durable = AtomicBool::new(log.config().flush_messages == 1);
        let validates_schemas = AtomicBool::new(log.config().schema_validation.is_some());
        let is_compacted = AtomicBool::new(log.config().cleanup.compact);
        let may_lack_records = log.incomplete().is_some();
        let directory = identity.directory_id;
        let state = ReplicaState::new(log, context.gate(directory).clone());
        Self {
            identity,
            place: RwLock::new(LogPlace { directory, announced: directory }),
            gate_index: AtomicUsize::new(context.gate_index(directory)),
            leadership: Leadership::default(),
            throttle: PartitionThrottle::new(Arc::clone(&context)),
            tier: TierLink::default(),
            context,
            reader,
            syncs,
            is_durable,
            validates_schemas,
            is_compacted,
            is_mirror: AtomicBool::new(false),
            undecided: state.stable.published(),
            orphans_end: AtomicI64::new(0),
            progress: PartitionWaiters::default(),
            log_end_waiters: PartitionWaiters::default(),
            counters: OnceLock::new(),
            is_retired: AtomicBool::new(false),
            may_lack_records: AtomicBool::new(may_lack_records),
            awaits_first_leader: AtomicBool::new(false),
            state: WatchedLock::new(state),
        }
    }

    /// Creates a partition that has no other replica, for tests.
    pub fn led_alone(directory_id: Uuid, log: Log) -> Self {
        use milena_cluster::replica::{LeaderSettings, PartitionEpochState};

        let (topic, topic_id, index) = (log.topic().into(), log.topic_id(), log.partition());
        let identity = PartitionIdentity { topic, topic_id, index, directory_id };
        let context = ReplicaContext::new(NodeId(1), Default::default(), vec![directory_id]);
        let partition = Self::host(identity, log, Arc::new(context));
        let standing = PartitionEpochState {
            leader_epoch: LeaderEpoch(0),
            partition_epoch: 0,
            replicas: vec![NodeId(1)],
            isr: vec![NodeId(1)],
            is_recovering: false,
            peers: Default::default(),
        };
        let max_lag = std::time::Duration::from_secs(30);
        partition
            .lead(standing, LeaderSettings { min_insync_replicas: 1, max_lag })
            .expect("the log is new");
        partition
    }

    /// Holds the partition's lock while `hang` runs, for tests.
    pub fn hold_lock(&self, hang: impl FnOnce()) {
        let _state = self.state.lock(Work::Append);
        hang();
    }

    /// Logs a partition event, in one line with other partitions that have the same event.
    pub fn notify(&self, event: PartitionEvent) {
        self.context.digest().note(event, self);
    }

    /// Reads the clock of leaders and followers, which all partitions share.
    pub fn now(&self) -> MonotonicTime {
        self.context.clock().now()
    }

    #[inline]
    pub fn topic(&self) -> &Text {
        &self.identity.topic
    }

    #[inline]
    pub fn topic_id(&self) -> Uuid {
        self.identity.topic_id
    }

    #[inline]
    pub fn index(&self) -> PartitionIndex {
        self.identity.index
    }

    /// The topic id and index, as a key for maps of partitions.
    #[inline]
    pub fn key(&self) -> TopicIdPartition {
        TopicIdPartition::new(self.identity.topic_id, self.identity.index)
    }

    /// The directory that holds its log.
    pub fn directory_id(&self) -> Uuid {
        self.place.read().directory
    }

    /// The directory to report to the controller. When a move is about to complete, this is the new
    /// one.
    pub fn announced_directory(&self) -> Uuid {
        self.place.read().announced
    }

    /// Sets the directory to report to the controller.
    pub fn announce_directory(&self, directory: Uuid) {
        self.place.write().announced = directory;
    }

    /// The node that leads it; −1 where there is none.
    #[inline]
    pub fn leader(&self) -> NodeId {
        self.leadership.leader()
    }

    /// Whether this broker leads it, in an epoch that the published metadata has not ended.
    #[inline]
    pub fn is_leading(&self) -> bool {
        self.leadership.is_own() && self.leadership.fence.admits(self.leadership.epoch())
    }

    /// The first leader epoch of this broker's unbroken leadership; −1 if it does not lead.
    #[inline]
    pub fn leading_since(&self) -> LeaderEpoch {
        self.leadership.own_since()
    }

    #[inline]
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leadership.epoch()
    }

    /// Compares a client's leader epoch with the partition's; −1 matches any.
    ///
    /// # Errors
    /// FENCED_LEADER_EPOCH for an older one, UNKNOWN_LEADER_EPOCH for a newer one (KIP-320).
    #[inline]
    pub fn check_epoch(&self, known: LeaderEpoch) -> Result<(), ErrorCode> {
        self.leadership.check_epoch(known)
    }

    /// Whether this broker leads and does not know yet what was acknowledged before its epoch: the
    /// latest acknowledged offset may be above the high watermark (KIP-207).
    pub fn is_catching_up(&self) -> bool {
        let high_watermark = || self.reader.offsets().high_watermark;
        self.is_leading() && high_watermark() < self.leadership.epoch_start()
    }

    #[inline]
    pub fn counters(&self, metrics: &Metrics) -> &TopicCounters {
        self.counters.get_or_init(|| metrics.topic(self.topic()))
    }

    #[inline]
    pub fn throttle(&self) -> &PartitionThrottle {
        &self.throttle
    }

    #[inline]
    pub fn reader(&self) -> &LogReader {
        &self.reader
    }

    pub fn compaction(&self) -> CompactionHandle {
        self.state.lock(Work::Describe).log.compaction()
    }

    /// The number of its lock, as threads name it in
    /// `thread_work`.
    pub fn lock_number(&self) -> u32 {
        self.state.number()
    }

    /// The producers that the log remembers.
    pub fn producers(&self) -> Vec<ActiveProducer> {
        self.state.lock(Work::Describe).log.producers()
    }

    /// Below this offset every transaction has ended.
    #[inline]
    pub fn last_stable_offset(&self) -> Offset {
        self.undecided.last_stable_offset(self.reader.offsets().high_watermark)
    }

    /// Whether a transaction is open, or its marker is not committed yet.
    pub fn has_unstable_transaction(&self) -> bool {
        self.undecided.is_bounded()
    }

    /// Whether `cleanup.policy` includes `compact`. Takes no lock.
    pub(crate) fn is_compacted(&self) -> bool {
        self.is_compacted.load(Ordering::Acquire)
    }

    /// Whether every record must be on stable storage before it is acknowledged.
    #[inline]
    pub fn is_durable(&self) -> bool {
        self.is_durable.load(Ordering::Acquire)
    }

    /// Returns what the topic requires of the schemas of its records.
    #[inline]
    pub fn schema_validation(&self) -> Option<Arc<SchemaValidation>> {
        self.validates_schemas.load(Ordering::Acquire).then(|| self.reader.schema_validation())?
    }

    /// Whether it was taken out of service.
    #[inline]
    pub fn is_retired(&self) -> bool {
        self.is_retired.load(Ordering::Acquire)
    }

    /// The requests that wait for the high watermark, the log's start or another leader.
    #[inline]
    pub fn progress(&self) -> &PartitionWaiters {
        &self.progress
    }

    #[inline]
    pub fn log_end_waiters(&self) -> &PartitionWaiters {
        &self.log_end_waiters
    }
}

/// The partition's name, such as `orders-0`.
impl std::fmt::Display for Partition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        PartitionName(&self.identity.topic, self.identity.index).fmt(f)
    }
}

impl std::fmt::Debug for Partition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Partition({}-{})", self.identity.topic, self.identity.index)
    }
}

#[cfg(test)]
mod tests {
    use milena_cluster::coordinator::ProducerIdentity;
    use milena_protocol::ids::{ProducerEpoch, ProducerId, Timestamp};
    use milena_protocol::record::{BatchBuilder, BatchOptions};
    use milena_storage::{DirectoryOptions, LogConfig, LogDirectory, RealDisk};

    use super::*;

    fn lead(directory: &LogDirectory, config: LogConfig) -> Arc<Partition> {
        let (id, index) = (Uuid::from_u128(9 << 64), PartitionIndex(0));
        let log = directory.open_log("t", id, index, config).unwrap();
        Arc::new(Partition::led_alone(directory.id(), log))
    }

    fn open(root: &std::path::Path) -> LogDirectory {
        let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
        LogDirectory::open(root, options, Arc::new(RealDisk)).unwrap()
    }

    #[test]
    fn a_former_leader_learns_that_it_has_replaced_no_epochs() {
        let root = tempfile::tempdir().unwrap();
        let directory = open(root.path());
        let partition = lead(&directory, LogConfig::default());
        partition.retire();
        assert!(!partition.replace_epochs(partition.leader_epoch(), &[]));
    }

    /// After a crash, a durable topic must not acknowledge or expose records that a power cut could
    /// still lose.
    #[test]
    fn what_a_kill_left_unsynced_does_not_count_on_a_durable_topic() {
        let root = tempfile::tempdir().unwrap();
        let partition = lead(&open(root.path()), LogConfig::default());
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(Timestamp(1), None, Some(b"v"), &[]);
        let batch = batch.build().unwrap();
        let batch = milena_storage::single_batch(&batch).unwrap();
        partition.append_as_leader(batch, 1, Timestamp(1), None).unwrap();
        drop(partition);
        for (flush_messages, flushed) in [(u64::MAX, Offset(0)), (1, Offset(1))] {
            let config = LogConfig { flush_messages, ..LogConfig::default() };
            let offsets = lead(&open(root.path()), config).reader().offsets();
            assert_eq!((offsets.flushed_offset, offsets.high_watermark), (flushed, Offset(1)));
        }
    }

    /// A sync would slow down every transaction of version 2, whose commit marker can be restored.
    #[tokio::test]
    async fn a_marker_is_synced_unless_it_can_be_restored() {
        for (flush_messages, is_commit, is_raised, flushed) in [
            (u64::MAX, true, true, Offset(0)),
            (1, true, true, Offset(1)),
            (u64::MAX, false, true, Offset(1)),
            (u64::MAX, true, false, Offset(1)),
        ] {
            let producer = ProducerIdentity { id: ProducerId(4), epoch: ProducerEpoch(0) };
            let marker =
                TxnMarker { producer, is_commit, coordinator_epoch: LeaderEpoch(0), is_raised };
            let root = tempfile::tempdir().unwrap();
            let config = LogConfig { flush_messages, ..LogConfig::default() };
            let partition = lead(&open(root.path()), config);
            let placed = partition.append_marker(marker, Timestamp(1)).unwrap();
            partition.acknowledged(placed.acknowledgement).await.unwrap();
            let offsets = partition.reader().offsets();
            assert_eq!((offsets.high_watermark, offsets.flushed_offset), (Offset(1), flushed));
        }
    }
}
