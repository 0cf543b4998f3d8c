//! State shared by all partitions of a broker.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use milena_cluster::controller::directories::DirectoryAssignment;
use milena_cluster::replica::IsrProposal;
use milena_cluster::replica::quota::QuotaWindows;
use milena_protocol::ids::{BrokerEpoch, NodeId, PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;
use milena_runtime::system::clock::SteadyClock;
use milena_runtime::system::disk_gate::DiskGate;
use milena_runtime::system::simulated_waits;
use milena_storage::GroupCommit;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::event_digest::PartitionEventDigest;
use super::producer_budget::ProducerMemory;
use super::tier_link::TierChanges;
use crate::replicas::follower::unreachable_leaders::UnreachableLeaders;
use crate::replicas::throttle::replication_quotas::ReplicationQuotas;

/// The epoch of an unregistered broker, which neither fetches nor proposes.
const UNREGISTERED: i64 = -1;

/// A leader's proposal for the ISR of a partition, to be sent to the controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionProposal {
    pub topic_id: Uuid,
    pub index: PartitionIndex,
    pub proposal: IsrProposal,
}

/// State shared by all partitions of a broker.
#[derive(Debug)]
pub struct ReplicaContext {
    node: NodeId,
    clock: SteadyClock,
    broker_epoch: AtomicI64,
    registered: Notify,
    proposals: Mutex<Vec<PartitionProposal>>,
    proposed: Notify,
    /// Replicas whose directory differs from the metadata, with their actual directory.
    unreported_directories: Mutex<BTreeMap<TopicIdPartition, Uuid>>,
    placed: Notify,
    leadership: watch::Sender<u64>,
    isr_changes: IsrChanges,
    absent: UnreachableLeaders,
    throttles: ReplicationQuotas,
    digest: PartitionEventDigest,
    tier_changes: TierChanges,
    directories: Vec<Uuid>,
    /// One for each directory, and a last one for any other.
    gates: Vec<DiskGate>,
    pub(super) group_commit: Arc<GroupCommit>,
    /// Whether a transaction may write to a topic with `flush.messages=1`.
    pub(super) has_synced_topic: AtomicBool,
    /// Whether the broker is about to stop, and so takes no records that only it would have.
    pub(super) is_handing_over: AtomicBool,
    /// Whether `milena.version` lets logs store their use of `acks=1`.
    pub(super) stores_leader_acks: AtomicBool,
    /// Without it, producer state has no limit.
    pub(super) producers: OnceLock<Arc<ProducerMemory>>,
}

/// How often the ISRs of this broker's partitions have changed.
#[derive(Debug, Default)]
pub struct IsrChanges {
    /// Replicas left an ISR.
    pub shrinks: AtomicU64,
    /// Replicas joined an ISR.
    pub expands: AtomicU64,
    /// The controller rejected a change or did not respond.
    pub failures: AtomicU64,
}

impl ReplicaContext {
    /// Creates the context for a broker that is not registered yet. Throttled rates are measured
    /// over `windows`.
    pub fn new(node: NodeId, windows: QuotaWindows, directories: Vec<Uuid>) -> Self {
        Self {
            node,
            clock: SteadyClock::default(),
            broker_epoch: AtomicI64::new(UNREGISTERED),
            registered: Notify::new(),
            proposals: Mutex::default(),
            proposed: Notify::new(),
            unreported_directories: Mutex::default(),
            placed: Notify::new(),
            leadership: watch::Sender::new(0),
            isr_changes: IsrChanges::default(),
            absent: UnreachableLeaders::default(),
            throttles: ReplicationQuotas::new(windows),
            digest: PartitionEventDigest::default(),
            tier_changes: TierChanges::default(),
            gates: DiskGate::for_directories(directories.len() + 1),
            is_handing_over: AtomicBool::new(false),
            stores_leader_acks: AtomicBool::new(false),
            producers: OnceLock::new(),
            directories,
            group_commit: GroupCommit::new(simulated_waits::spawn_sync),
            has_synced_topic: AtomicBool::new(false),
        }
    }

    pub fn node(&self) -> NodeId {
        self.node
    }

    /// The gate through which tasks use a data directory.
    pub fn gate(&self, directory: Uuid) -> &DiskGate {
        &self.gates[self.gate_index(directory)]
    }

    /// The gates of all data directories.
    pub fn gates(&self) -> &[DiskGate] {
        &self.gates
    }

    pub(super) fn gate_index(&self, directory: Uuid) -> usize {
        self.directories.iter().take_while(|id| **id != directory).count()
    }

    /// The clock of leaders and followers.
    pub fn clock(&self) -> SteadyClock {
        self.clock
    }

    /// Records that this broker has registered.
    pub fn register(&self, epoch: BrokerEpoch) {
        self.broker_epoch.store(epoch.0, Ordering::Release);
        self.registered.notify_waiters();
    }

    /// The epoch of this broker's registration; waits until it is registered.
    pub async fn broker_epoch(&self) -> BrokerEpoch {
        loop {
            let registered = self.registered.notified();
            let epoch = self.broker_epoch.load(Ordering::Acquire);
            if epoch != UNREGISTERED {
                return BrokerEpoch(epoch);
            }
            registered.await;
        }
    }

    pub(super) fn propose(&self, proposed: PartitionProposal) {
        self.proposals.lock().push(proposed);
        self.proposed.notify_one();
    }

    /// Takes all proposals; waits for the first one.
    pub(super) async fn proposals(&self) -> Vec<PartitionProposal> {
        loop {
            let proposed = self.proposed.notified();
            let all = std::mem::take(&mut *self.proposals.lock());
            if !all.is_empty() {
                return all;
            }
            proposed.await;
        }
    }

    /// Queues a report of a replica's directory for the controller.
    pub fn report_directory(&self, placed: DirectoryAssignment) {
        let DirectoryAssignment { directory, topic_id, partition } = placed;
        self.unreported_directories
            .lock()
            .insert(TopicIdPartition::new(topic_id, partition), directory);
        self.placed.notify_one();
    }

    /// Requeues a failed report, unless there is a newer one.
    pub fn retry_report(&self, placed: DirectoryAssignment) {
        let DirectoryAssignment { directory, topic_id, partition } = placed;
        self.unreported_directories
            .lock()
            .entry(TopicIdPartition::new(topic_id, partition))
            .or_insert(directory);
        self.placed.notify_one();
    }

    /// Records that the controller knows a replica's directory.
    pub(super) fn directory_reported(&self, topic_id: Uuid, partition: PartitionIndex) {
        self.unreported_directories.lock().remove(&TopicIdPartition::new(topic_id, partition));
    }

    /// Takes up to `limit` reports for the controller, waiting for the first one.
    pub async fn next_directory_reports(&self, limit: usize) -> Vec<DirectoryAssignment> {
        loop {
            let placed = self.placed.notified();
            let taken = self.take_directory_reports(limit);
            if !taken.is_empty() {
                return taken;
            }
            placed.await;
        }
    }

    fn take_directory_reports(&self, limit: usize) -> Vec<DirectoryAssignment> {
        let mut places = self.unreported_directories.lock();
        let next = std::iter::from_fn(|| places.pop_first()).take(limit);
        next.map(|(TopicIdPartition { topic_id, partition }, directory)| DirectoryAssignment {
            directory,
            topic_id,
            partition,
        })
        .collect()
    }

    /// Signals that this broker became a partition's leader, leads it in a new epoch, or stopped
    /// leading it.
    pub(super) fn leadership_changed(&self) {
        self.leadership.send_modify(|count| *count = count.wrapping_add(1));
    }

    /// Subscribes to changes of this broker's partition leadership.
    pub fn leadership(&self) -> watch::Receiver<u64> {
        self.leadership.subscribe()
    }

    pub fn absent(&self) -> &UnreachableLeaders {
        &self.absent
    }

    /// Events of partitions for the log.
    pub fn digest(&self) -> &PartitionEventDigest {
        &self.digest
    }

    /// The partitions whose tiering tasks have something to do.
    pub fn tier_changes(&self) -> &TierChanges {
        &self.tier_changes
    }

    pub fn throttles(&self) -> &ReplicationQuotas {
        &self.throttles
    }

    /// How often ISRs have changed.
    pub fn isr_changes(&self) -> &IsrChanges {
        &self.isr_changes
    }

    pub(super) fn count_failed_isr_change(&self) {
        self.isr_changes.failures.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a change of the size of an ISR.
    pub(super) fn count_isr_change(&self, before: usize, after: usize) {
        let changes = &self.isr_changes;
        let count = if before > after { &changes.shrinks } else { &changes.expands };
        count.fetch_add(1, Ordering::Relaxed);
    }
}
