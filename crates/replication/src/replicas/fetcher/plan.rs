//! What a lane fetches next. The plan is kept from fetch to fetch, so that a partition without
//! traffic costs nothing until a sweep visits it.

use std::collections::HashMap;
use std::sync::Arc;

use milena_cluster::time::MonotonicTime;
use milena_protocol::partition::TopicIdPartition;
use milena_storage::Access;
use tokio::time::Instant;

use super::super::partition::Partition;
use super::super::role::{NextFetch, ReplicaFetch};
use super::super::sweep::{Sweep, sweep_interval};
use super::lanes::FetcherLane;

struct PlannedPartition {
    partition: Arc<Partition>,
    /// `None` while the partition is omitted.
    next: Option<ReplicaFetch>,
    /// What the leader's session has.
    sent: Option<ReplicaFetch>,
}

/// The partitions to fetch now, and when to plan again.
#[derive(Default)]
pub(super) struct FetchPlan {
    /// All partitions of the lane, in the order of their keys.
    partitions: Vec<PlannedPartition>,
    indexes: HashMap<TopicIdPartition, usize>,
    /// The number of partitions that are not omitted.
    fetch_count: usize,
    /// The partitions whose `next` has changed since the last request.
    unsent: Vec<usize>,
    /// The partitions to plan again before the next fetch: those in the last response, and those
    /// that are omitted or throttled.
    stale: Vec<usize>,
    sweep: Option<Sweep>,
    /// When an omitted partition may next be fetched.
    pub(super) next_at: Option<MonotonicTime>,
    /// When an omitted partition must be fetched without waiting for the response in flight.
    pub(super) urgent_at: Option<MonotonicTime>,
    /// Whether a partition is omitted because it is throttled.
    pub(super) has_withheld: bool,
}

impl FetchPlan {
    /// Updates the plan. All partitions are visited for a new session and after a time without
    /// fetches, and each one periodically, since retention and repair change a log without the
    /// fetcher. Returns true if the lane has other partitions now, which need a new session.
    pub(super) fn refresh(&mut self, lane: &FetcherLane, is_new_session: bool) -> bool {
        let now = Instant::now().into_std();
        let mut has_other_members = false;
        if is_new_session || self.fetch_count == 0 {
            has_other_members = self.set_members(lane.members());
            self.stale = (0..self.partitions.len()).collect();
            self.sweep = Some(Sweep::new(now));
        } else if let Some(sweep) = &mut self.sweep {
            let count = self.partitions.len();
            self.stale.extend(sweep.step(count, sweep_interval(count), now));
        }
        (self.next_at, self.urgent_at, self.has_withheld) = (None, None, false);
        let mut stale = std::mem::take(&mut self.stale);
        stale.sort_unstable();
        stale.dedup();
        stale.retain(|index| self.plan_partition(lane, *index));
        self.stale = stale;
        assert!(self.fetch_count <= self.partitions.len(), "a partition is counted twice");
        has_other_members
    }

    fn set_members(&mut self, members: Vec<Arc<Partition>>) -> bool {
        let known = self.partitions.iter().map(|planned| Arc::as_ptr(&planned.partition));
        if known.eq(members.iter().map(Arc::as_ptr)) {
            return false;
        }
        let indexes: HashMap<_, _> =
            members.iter().map(|partition| partition.key()).zip(0..).collect();
        assert_eq!(indexes.len(), members.len(), "a lane has a partition twice");
        let planned =
            |partition: Arc<Partition>| PlannedPartition { partition, next: None, sent: None };
        let partitions = members.into_iter().map(planned).collect();
        *self = Self { partitions, indexes, ..Self::default() };
        true
    }

    /// Returns whether the partition must be planned again before every fetch.
    fn plan_partition(&mut self, lane: &FetcherLane, index: usize) -> bool {
        let Some(planned) = self.partitions.get_mut(index) else { return false };
        let is_throttled = planned.partition.throttle().is_follower_throttled();
        let fetch = match planned.partition.plan_next_fetch() {
            NextFetch::Now(fetch) if fetch.leadership.leader == lane.key().leader => Some(fetch),
            NextFetch::Later { at, is_urgent } => {
                keep_earlier(&mut self.next_at, at);
                if is_urgent {
                    keep_earlier(&mut self.urgent_at, at);
                }
                None
            }
            NextFetch::Withheld { at } => {
                keep_earlier(&mut self.next_at, at);
                self.has_withheld = true;
                None
            }
            NextFetch::Now(_) | NextFetch::Never => None,
        };
        let before = std::mem::replace(&mut planned.next, fetch);
        if before != fetch {
            self.fetch_count += usize::from(fetch.is_some());
            self.fetch_count -= usize::from(before.is_some());
            self.unsent.push(index);
        }
        fetch.is_none() || is_throttled
    }

    /// Whether the lane has no partitions.
    pub(super) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// The partitions that are not omitted.
    pub(super) fn fetched(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.partitions.iter().filter(|it| it.next.is_some()).map(|it| &it.partition)
    }

    /// Whether any partition is not omitted.
    pub(super) fn has_fetches(&self) -> bool {
        self.fetch_count > 0
    }

    /// Passes what the next request must name to `name`, in the order of the keys. `None` removes a
    /// partition from the session.
    pub(super) fn send(
        &mut self,
        is_new_session: bool,
        mut name: impl FnMut(&Partition, Option<&ReplicaFetch>),
    ) {
        if is_new_session {
            self.partitions.iter_mut().for_each(|planned| planned.sent = None);
            self.unsent = (0..self.partitions.len()).collect();
        }
        self.unsent.sort_unstable();
        for index in self.unsent.drain(..) {
            if let Some(planned) = self.partitions.get_mut(index)
                && std::mem::replace(&mut planned.sent, planned.next) != planned.next
            {
                name(&planned.partition, planned.next.as_ref());
            }
        }
    }

    /// Returns a partition's index in the plan, which holds until the next refresh.
    pub(super) fn index_of(&self, key: &TopicIdPartition) -> Option<usize> {
        self.indexes.get(key).copied()
    }

    /// Starts to load what an append touches in the partitions at these indexes.
    pub(super) fn prefetch(&self, indexes: &[Option<usize>]) {
        let planned = indexes.iter().filter_map(|index| self.partitions.get((*index)?));
        Partition::prefetch_all(planned.map(|it| &it.partition), Access::WRITE);
    }

    /// Notes that a response has a partition, and returns it with what was requested for it.
    pub(super) fn receive(&mut self, index: usize) -> Option<(&Arc<Partition>, &ReplicaFetch)> {
        self.stale.push(index);
        let planned = self.partitions.get(index)?;
        Some((&planned.partition, planned.sent.as_ref()?))
    }
}

fn keep_earlier(earliest: &mut Option<MonotonicTime>, at: MonotonicTime) {
    *earliest = Some(earliest.map_or(at, |earliest| earliest.min(at)));
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use milena_cluster::replica::follower::LeaderAndEpoch;
    use milena_protocol::ids::{LeaderEpoch, NodeId, PartitionIndex, Uuid};
    use milena_storage::{DirectoryOptions, LogConfig, LogDirectory, RealDisk};

    use super::super::lanes::FetcherManager;
    use super::*;

    const TOPIC_ID: Uuid = Uuid::from_u128(9 << 64);
    const PARTITION: PartitionIndex = PartitionIndex(0);

    /// Returns for each partition that the next request names whether it is fetched or removed.
    fn next_request(plan: &mut FetchPlan, lane: &FetcherLane, is_new_session: bool) -> Vec<bool> {
        plan.refresh(lane, is_new_session);
        let mut named = Vec::new();
        plan.send(is_new_session, |_, fetch| named.push(fetch.is_some()));
        named
    }

    #[tokio::test(start_paused = true)]
    async fn a_partition_is_planned_again_only_when_it_is_stale_or_swept() {
        let root = tempfile::tempdir().unwrap();
        let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
        let directory = LogDirectory::open(root.path(), options, Arc::new(RealDisk)).unwrap();
        let log = directory.open_log("t", TOPIC_ID, PARTITION, LogConfig::default()).unwrap();
        let partition = Arc::new(Partition::led_alone(directory.id(), log));
        partition.follow(LeaderAndEpoch { leader: NodeId(2), epoch: LeaderEpoch(1) }).unwrap();
        let lanes = FetcherManager::new(1);
        lanes.assign(&partition, NodeId(2));
        let lane = lanes.opened().await.remove(0);
        let mut plan = FetchPlan::default();
        assert_eq!(next_request(&mut plan, &lane, true), [true]);
        assert_eq!(next_request(&mut plan, &lane, true), [true], "a new session names everything");

        // The plan learns of a backoff only by visiting the partition.
        partition.rest(Duration::from_secs(1));
        assert!(next_request(&mut plan, &lane, false).is_empty(), "an idle partition was visited");
        let index = plan.index_of(&TopicIdPartition::new(TOPIC_ID, PARTITION)).unwrap();
        assert!(plan.receive(index).is_some());
        assert_eq!(next_request(&mut plan, &lane, false), [false]);
        assert!(!plan.has_fetches() && plan.next_at.is_some());

        partition.resume();
        assert_eq!(next_request(&mut plan, &lane, false), [true]);
        tokio::time::advance(sweep_interval(1)).await;
        partition.rest(Duration::from_secs(1));
        assert_eq!(next_request(&mut plan, &lane, false), [false]);
        lanes.remove(TOPIC_ID, PARTITION);
        assert!(plan.refresh(&lane, false) && plan.is_empty());
    }
}
