//! Lanes: how the partitions that this broker follows are divided among fetchers. A lane has a
//! leader, a share of its partitions, and one task with one connection that fetches them together.
//!
//! Partitions whose records must all be on stable storage have lanes of their own, because a lane's
//! next fetch waits for its syncs. So have the replicas that the balancer is copying, or
//! acknowledgements would wait behind their large responses.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use milena_base::collections::OrdMap;
use milena_protocol::ids::{NodeId, PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::super::partition::Partition;

/// Identifies a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LaneKey {
    /// The broker that is fetched from.
    pub leader: NodeId,
    /// The number of the lane, below `num.replica.fetchers`.
    pub index: u32,
    /// Whether records are synced before they are acknowledged.
    pub is_durable: bool,
    /// Whether its replicas are new, and not in the ISR yet.
    pub is_copying: bool,
}

/// A set of partitions that one task fetches from one leader.
#[derive(Debug)]
pub struct FetcherLane {
    key: LaneKey,
    members: Mutex<OrdMap<TopicIdPartition, Arc<Partition>>>,
    /// Signals that the partitions or their leader's address have changed.
    pub(super) changed: Notify,
    /// Signals that a throttle has changed, so that withheld partitions may be fetched sooner. This
    /// wakes a waiting task, but never cancels a fetch in flight.
    pub(super) throttle_changed: Notify,
    /// Whether the task must be notified of a change.
    is_stale: AtomicBool,
    has_task: AtomicBool,
}

/// All lanes of a broker.
#[derive(Debug)]
pub struct FetcherManager {
    /// The number of lanes per leader.
    count: AtomicU32,
    places: Mutex<LaneAssignments>,
    opened: Notify,
}

#[derive(Debug, Default)]
struct LaneAssignments {
    lanes: OrdMap<LaneKey, Arc<FetcherLane>>,
    of: OrdMap<TopicIdPartition, LaneKey>,
}

impl FetcherLane {
    fn new(key: LaneKey) -> Self {
        Self {
            key,
            members: Mutex::default(),
            changed: Notify::new(),
            throttle_changed: Notify::new(),
            is_stale: AtomicBool::new(true),
            has_task: AtomicBool::new(false),
        }
    }

    pub fn key(&self) -> LaneKey {
        self.key
    }

    pub(super) fn members(&self) -> Vec<Arc<Partition>> {
        self.members.lock().values().cloned().collect()
    }

    fn mark(&self) {
        self.is_stale.store(true, Ordering::Release);
    }
}

impl FetcherManager {
    /// Creates a manager without lanes. There will be at most `count` per leader, and as many again
    /// for partitions whose records are synced and for those that the balancer copies.
    pub fn new(count: u32) -> Self {
        Self {
            count: AtomicU32::new(count.max(1)),
            places: Mutex::default(),
            opened: Notify::new(),
        }
    }

    /// Sets the number of lanes per leader. Returns whether it changed, in which case the
    /// partitions must be assigned to lanes again.
    pub fn resize(&self, count: u32) -> bool {
        let count = count.max(1);
        self.count.swap(count, Ordering::AcqRel) != count
    }

    /// Assigns a partition to a lane of its leader, or removes it if there is no leader. Tasks are
    /// notified by [`FetcherManager::announce`].
    pub fn assign(&self, partition: &Arc<Partition>, leader: NodeId) {
        let id = partition.key();
        if leader == NodeId::NONE {
            return self.remove(id.topic_id, id.partition);
        }
        let key = self.key_for(partition, leader);
        let mut places = self.places.lock();
        if places.of.get(&id).is_some_and(|before| *before != key) {
            places.take_out(id);
        }
        places.of.insert(id, key);
        let lane = places.lanes.entry(key).or_insert_with(|| Arc::new(FetcherLane::new(key)));
        lane.members.lock().insert(id, Arc::clone(partition));
        lane.mark();
    }

    fn key_for(&self, partition: &Partition, leader: NodeId) -> LaneKey {
        LaneKey {
            leader,
            index: self.index_of(partition.key()),
            is_durable: partition.is_durable(),
            is_copying: partition.throttle().is_copying(),
        }
    }

    /// Returns the lane that fetches a partition, if any does.
    pub fn lane_of(&self, id: TopicIdPartition) -> Option<LaneKey> {
        self.places.lock().of.get(&id).copied()
    }

    /// Moves a partition to another lane if its topic has started or stopped syncing every record,
    /// or its copy has ended.
    pub fn reassign_lane(&self, partition: &Arc<Partition>) {
        if let Some(before) = self.lane_of(partition.key())
            && before != self.key_for(partition, before.leader)
        {
            self.assign(partition, before.leader);
        }
    }

    pub fn remove(&self, topic_id: Uuid, index: PartitionIndex) {
        self.places.lock().take_out(TopicIdPartition::new(topic_id, index));
    }

    /// Makes the lanes that fetch from a broker retry, after it came, went or changed its address.
    pub fn retry_leader(&self, leader: NodeId) {
        let places = self.places.lock();
        for lane in places.lanes.values().filter(|lane| lane.key.leader == leader) {
            lane.members().iter().for_each(|partition| partition.resume());
            lane.mark();
        }
    }

    /// Wakes a partition's lane after its throttle has changed. Connections and fetch sessions are
    /// kept.
    pub fn wake_throttled(&self, topic_id: Uuid, index: PartitionIndex) {
        let places = self.places.lock();
        let key = places.of.get(&TopicIdPartition::new(topic_id, index));
        if let Some(lane) = key.and_then(|key| places.lanes.get(key)) {
            lane.throttle_changed.notify_waiters();
        }
    }

    /// As [`FetcherManager::wake_throttled`], for all partitions.
    pub fn wake_all_throttled(&self) {
        self.places.lock().lanes.values().for_each(|lane| lane.throttle_changed.notify_waiters());
    }

    /// Whether any partition is fetched.
    pub fn has_any(&self) -> bool {
        !self.places.lock().of.is_empty()
    }

    /// Notifies the tasks of changes.
    pub fn announce(&self) {
        let places = self.places.lock();
        let mut has_opened = false;
        for lane in places.lanes.values() {
            if lane.is_stale.swap(false, Ordering::AcqRel) {
                lane.changed.notify_one();
                has_opened |= !lane.has_task.load(Ordering::Acquire);
            }
        }
        if has_opened {
            self.opened.notify_one();
        }
    }

    /// Takes the lanes that have no task yet, to start one for each; waits for the first one.
    pub(super) async fn opened(&self) -> Vec<Arc<FetcherLane>> {
        loop {
            let new: Vec<_> = {
                let places = self.places.lock();
                let all = places.lanes.values();
                all.filter(|lane| !lane.has_task.swap(true, Ordering::AcqRel)).cloned().collect()
            };
            if !new.is_empty() {
                return new;
            }
            self.opened.notified().await;
        }
    }

    /// Removes a lane if it has no partitions. Returns whether it did.
    pub(super) fn close_if_empty(&self, lane: &Arc<FetcherLane>) -> bool {
        let mut places = self.places.lock();
        let is_empty = lane.members.lock().is_empty();
        if is_empty {
            places.lanes.remove(&lane.key);
        }
        is_empty
    }

    /// How many lanes there are.
    pub fn count(&self) -> usize {
        self.places.lock().lanes.len()
    }

    fn index_of(&self, TopicIdPartition { topic_id, partition: index }: TopicIdPartition) -> u32 {
        let topic = u128::from_be_bytes(topic_id.0);
        let mixed = (topic ^ (topic >> 64)).wrapping_add(u128::from(index.0.unsigned_abs()));
        let count = self.count.load(Ordering::Acquire);
        u32::try_from(mixed % u128::from(count)).unwrap_or(0)
    }
}

impl LaneAssignments {
    fn take_out(&mut self, id: TopicIdPartition) {
        let Some(key) = self.of.remove(&id) else { return };
        if let Some(lane) = self.lanes.get(&key) {
            let removed = lane.members.lock().remove(&id);
            assert!(removed.is_some(), "a partition is missing from its lane");
            lane.mark();
        }
    }
}
