//! What a lane fetches next. The plan is kept from fetch to fetch, so that a partition without
//! traffic costs nothing until a sweep visits it.
//!
//! A partition that is new to the lane, or has backed off, enters the session through a queue, so
//! that thousands of them do not delay the others. One that is assigned again leaves the session
//! first: a leader reports its offsets only for a partition that has changed or is new there.
//!
//! A partition that must sync leaves the session too, because the leader would repeat its records
//! for the old offset, and take the new one as an acknowledgement. It returns without queueing.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::NodeId;
use milena_protocol::partition::TopicIdPartition;
use milena_runtime::system::blocking;
use milena_runtime::system::clock::SteadyClock;
use milena_storage::id_map::IdMap;

use super::super::follower_step::FetchFollowUp;
use super::super::partition::Partition;
use super::super::role::{NextFetch, ReplicaFetch};
use super::super::sweep::{Sweep, sweep_interval};
use super::settlements::Settlements;

/// A request adds at most this many queued partitions to a session.
const ADDED_TOGETHER: usize = 256;
/// The longest pause between two looks at an unsynced log. The pauses double from 1 ms.
const MAX_SYNC_PAUSE_MS: u8 = 100;

struct PlannedPartition {
    key: TopicIdPartition,
    partition: Arc<Partition>,
    /// `None` while the partition is omitted.
    next: Option<ReplicaFetch>,
    /// Whether `next` has changed since the last request.
    is_unsent: bool,
    is_in_session: bool,
    /// Whether it is omitted until the work that its last response has left is done.
    is_settling: bool,
    /// Its time in the queue, while it is there.
    queued_until: Option<MonotonicTime>,
    /// When the last fetch was planned whose response has set `next`.
    advanced_at: Option<MonotonicTime>,
    sync_pause_ms: u8,
}

/// The partitions to fetch now, and when to plan again.
pub(super) struct FetchPlan {
    leader: NodeId,
    clock: SteadyClock,
    /// The time of the last refresh.
    now: MonotonicTime,
    /// A partition keeps its index while it is in the lane.
    partitions: Vec<Option<PlannedPartition>>,
    free_indexes: BTreeSet<usize>,
    indexes: IdMap<TopicIdPartition, usize>,
    /// The number of partitions that are not omitted.
    fetch_count: usize,
    /// The partitions whose `next` has changed since the last request.
    unsent: Vec<usize>,
    /// The removed partitions that the leader's session still has.
    forgotten: BTreeSet<TopicIdPartition>,
    /// The partitions to plan again before the next fetch: those that the last response left
    /// waiting, and those that are stopped or throttled.
    stale: Vec<usize>,
    /// The queued partitions, by the time from which they may be planned.
    queue: BTreeSet<(MonotonicTime, usize)>,
    sweep: Sweep,
    /// When the throttle next allows an omitted partition.
    withheld_until: Option<MonotonicTime>,
    settlements: Settlements,
}

impl FetchPlan {
    pub(super) fn new(leader: NodeId, clock: SteadyClock) -> Self {
        let now = clock.now();
        Self {
            leader,
            clock,
            now,
            partitions: Vec::new(),
            free_indexes: BTreeSet::new(),
            indexes: IdMap::default(),
            fetch_count: 0,
            unsent: Vec::new(),
            forgotten: BTreeSet::new(),
            stale: Vec::new(),
            queue: BTreeSet::new(),
            sweep: Sweep::new(clock.at(now).into_std()),
            withheld_until: None,
            settlements: Settlements::new(),
        }
    }

    /// Adds, replaces or removes partitions. A response in flight no longer applies to any of them.
    pub(super) fn change(&mut self, changes: BTreeMap<TopicIdPartition, Option<Arc<Partition>>>) {
        let removed = changes.keys().filter_map(|key| self.remove(*key)).collect();
        changes.into_values().flatten().for_each(|partition| self.add(partition));
        while matches!(self.partitions.last(), Some(None)) {
            self.partitions.pop();
            self.free_indexes.remove(&self.partitions.len());
        }
        if self.partitions.len() < self.partitions.capacity() / 4 {
            self.partitions.shrink_to_fit();
            self.indexes.shrink_to_fit();
        }
        let known = self.indexes.len() + self.free_indexes.len();
        assert_eq!(known, self.partitions.len(), "an index is lost");
        release(removed);
    }

    /// Makes the leader report a partition in full again, because its response was not applied.
    pub(super) fn restart(&mut self, key: TopicIdPartition) {
        if let Some(partition) = self.remove(key) {
            self.add(partition);
        }
    }

    fn add(&mut self, partition: Arc<Partition>) {
        let index = self.free_indexes.pop_first().unwrap_or(self.partitions.len());
        let known = self.indexes.insert(partition.key(), index);
        assert!(known.is_none(), "a lane has a partition twice");
        let planned = PlannedPartition {
            key: partition.key(),
            partition,
            next: None,
            is_unsent: false,
            is_in_session: false,
            is_settling: false,
            queued_until: Some(self.now),
            advanced_at: None,
            sync_pause_ms: 0,
        };
        match self.partitions.get_mut(index) {
            Some(free) => *free = Some(planned),
            None => self.partitions.push(Some(planned)),
        }
        self.queue.insert((self.now, index));
    }

    fn remove(&mut self, key: TopicIdPartition) -> Option<Arc<Partition>> {
        let index = self.indexes.remove(&key)?;
        let planned = self.partitions.get_mut(index)?.take()?;
        self.free_indexes.insert(index);
        self.fetch_count -= usize::from(planned.next.is_some());
        if let Some(at) = planned.queued_until {
            self.queue.remove(&(at, index));
        }
        if planned.is_in_session {
            self.forgotten.insert(key);
        }
        Some(planned.partition)
    }

    /// Ends all backoffs. The next refresh must be for a new session.
    pub(super) fn resume_all(&mut self) {
        self.queue.clear();
        for planned in self.partitions.iter_mut().flatten() {
            planned.queued_until = None;
            planned.partition.resume();
        }
    }

    /// Updates the plan. All partitions are visited for a new session, and each one periodically,
    /// since retention and repair change a log without the fetcher. Returns whether the next
    /// request must start a session.
    pub(super) fn refresh(&mut self, is_new_session: bool) -> bool {
        (self.now, self.withheld_until) = (self.clock.now(), None);
        let (count, now) = (self.partitions.len(), self.clock.at(self.now).into_std());
        let mut stale = std::mem::take(&mut self.stale);
        if is_new_session {
            stale.extend(0..count);
            self.sweep = Sweep::new(now);
        } else {
            // A recent response has been a visit too.
            let interval = sweep_interval(count);
            let is_due = |index: &usize| {
                let advanced_at = self.partitions[*index].as_ref().and_then(|it| it.advanced_at);
                advanced_at.is_none_or(|at| self.now.since(at) >= interval / 4)
            };
            stale.extend(self.sweep.step(count, interval, now).filter(is_due));
        }
        stale.sort_unstable();
        stale.dedup();
        stale.retain(|index| self.plan_partition(*index));
        self.stale = stale;
        // A leader closes a session that loses all its partitions.
        let is_new_session = is_new_session || self.fetch_count == 0 && !self.forgotten.is_empty();
        if is_new_session {
            self.forgotten.clear();
        }
        self.plan_queued(if is_new_session { count } else { ADDED_TOGETHER });
        assert!(self.fetch_count <= self.indexes.len(), "a partition is counted twice");
        is_new_session
    }

    /// Plans up to `limit` queued partitions whose time has come.
    fn plan_queued(&mut self, limit: usize) {
        for _ in 0..limit {
            let Some(&(_, index)) = self.queue.first().filter(|it| it.0 <= self.now) else { break };
            let planned = self.partitions.get_mut(index).and_then(Option::as_mut);
            let planned = planned.expect("a removed partition leaves the queue");
            // One request cannot both remove and add a partition.
            if self.forgotten.contains(&planned.key) {
                break;
            }
            planned.queued_until = None;
            self.queue.pop_first();
            if self.plan_partition(index) {
                self.stale.push(index);
            }
        }
    }

    /// Returns whether the partition must be planned again before every fetch.
    fn plan_partition(&mut self, index: usize) -> bool {
        let planned = self.partitions.get_mut(index).and_then(Option::as_mut);
        let Some(planned) = planned.filter(|it| it.queued_until.is_none() && !it.is_settling)
        else {
            return false;
        };
        let is_throttled = planned.partition.throttle().is_follower_throttled();
        let (before, last_pause_ms) = (planned.next.take(), planned.sync_pause_ms);
        planned.sync_pause_ms = 0;
        let partition = &planned.partition;
        let next = match partition.throttle().copy_pause.paused_until(partition.reader(), self.now)
        {
            Some(at) => NextFetch::Later { at },
            None => partition.plan_next_fetch(self.now),
        };
        match next {
            NextFetch::Now(fetch) if fetch.leadership.leader == self.leader => {
                planned.next = Some(fetch);
            }
            NextFetch::Later { at } => planned.queued_until = Some(at),
            NextFetch::AfterSync => {
                planned.sync_pause_ms = last_pause_ms.saturating_mul(2).clamp(1, MAX_SYNC_PAUSE_MS);
                let pause = Duration::from_millis(planned.sync_pause_ms.into());
                planned.queued_until = Some(self.now.plus(pause));
            }
            NextFetch::Withheld { at } => {
                self.withheld_until = Some(self.withheld_until.map_or(at, |it| it.min(at)));
            }
            NextFetch::Now(_) | NextFetch::Never => {}
        }
        if before != planned.next {
            self.fetch_count += usize::from(planned.next.is_some());
            self.fetch_count -= usize::from(before.is_some());
            planned.is_unsent = true;
            self.unsent.push(index);
        }
        if let Some(at) = planned.queued_until {
            self.queue.insert((at, index));
            return false;
        }
        planned.next.is_none() || is_throttled
    }

    /// When an omitted partition may next be fetched.
    pub(super) fn next_at(&self) -> Option<MonotonicTime> {
        self.queue.first().map(|it| it.0).into_iter().chain(self.withheld_until).min()
    }

    /// How long the leader may hold the next fetch without delaying an omitted partition.
    pub(super) fn max_wait(&self, longest: Duration, can_interrupt: impl Fn() -> bool) -> Duration {
        let until_due = self.next_at().map(|at| at.since(self.now));
        let until_settled = self.settlements.max_blind_wait().filter(|_| !can_interrupt());
        let wait = until_due.into_iter().chain(until_settled).min();
        // A fetch that does not wait at all makes the leader visit the whole session.
        wait.map_or(longest, |wait| wait.max(Duration::from_millis(1)).min(longest))
    }

    /// Whether the lane has no partitions.
    pub(super) fn is_empty(&self) -> bool {
        self.indexes.is_empty()
    }

    /// The partitions that are not omitted.
    pub(super) fn fetched(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.partitions.iter().flatten().filter(|it| it.next.is_some()).map(|it| &it.partition)
    }

    /// Whether any partition is not omitted.
    pub(super) fn has_fetches(&self) -> bool {
        self.fetch_count > 0
    }

    /// About how many partitions the next request of the session names.
    pub(super) fn unsent_count(&self) -> usize {
        self.unsent.len()
    }

    /// Passes what the next request must name to `name`. `None` removes a partition from the
    /// session.
    pub(super) fn send(
        &mut self,
        is_new_session: bool,
        mut name: impl FnMut(TopicIdPartition, Option<(&Partition, &ReplicaFetch)>),
    ) {
        if is_new_session {
            for planned in self.partitions.iter_mut().flatten() {
                (planned.is_unsent, planned.is_in_session) = (true, false);
            }
            self.unsent = (0..self.partitions.len()).collect();
            self.forgotten.clear();
        } else if !self.forgotten.is_empty() {
            std::mem::take(&mut self.forgotten).iter().for_each(|key| name(*key, None));
        }
        self.unsent.sort_unstable();
        for index in self.unsent.drain(..) {
            if let Some(Some(planned)) = self.partitions.get_mut(index)
                && std::mem::take(&mut planned.is_unsent)
                && (planned.is_in_session || planned.next.is_some())
            {
                planned.is_in_session = planned.next.is_some();
                name(planned.key, planned.next.as_ref().map(|fetch| (&*planned.partition, fetch)));
            }
        }
    }

    /// Returns a partition's index in the plan.
    pub(super) fn index_of(&self, key: &TopicIdPartition) -> Option<usize> {
        self.indexes.get(key).copied()
    }

    /// Returns a partition with what the leader's session has for it.
    pub(super) fn requested(&self, index: usize) -> Option<(&Arc<Partition>, &ReplicaFetch)> {
        let planned = self.partitions.get(index)?.as_ref().filter(|it| !it.is_unsent)?;
        Some((&planned.partition, planned.next.as_ref()?))
    }

    /// Sets the fetch with which a [requested](Self::requested) partition continues.
    pub(super) fn advance(&mut self, index: usize, fetch: ReplicaFetch) {
        if let Some(Some(PlannedPartition { next: Some(next), is_unsent, advanced_at, .. })) =
            self.partitions.get_mut(index)
            && *next != fetch
        {
            (*next, *is_unsent, *advanced_at) = (fetch, true, Some(self.now));
            self.unsent.push(index);
        }
    }

    /// Omits a partition until the work that its response has left is done. That work makes
    /// progress only while [`Self::poll_settled`] is called.
    pub(super) fn settle(&mut self, partition: Arc<Partition>, follow_up: FetchFollowUp) {
        if let Some(index) = self.index_of(&partition.key())
            && let Some(planned) = &mut self.partitions[index]
        {
            self.fetch_count -= usize::from(planned.next.take().is_some());
            (planned.is_settling, planned.is_unsent) = (true, true);
            self.unsent.push(index);
        }
        self.settlements.begin(partition, follow_up);
    }

    pub(super) fn settlements(&self) -> &Settlements {
        &self.settlements
    }

    /// Plans the partitions whose work is done. Ready if there were any.
    pub(super) fn poll_settled(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let mut settled = Vec::new();
        while let Some(partition) = self.settlements.poll_next(context) {
            settled.push(partition);
        }
        if settled.is_empty() {
            return Poll::Pending;
        }
        self.now = self.clock.now();
        for partition in &settled {
            // If it was assigned again and has other work by now, planning finds that out.
            if let Some(index) = self.index_of(&partition.key())
                && let Some(planned) = &mut self.partitions[index]
                && std::mem::take(&mut planned.is_settling)
                && self.plan_partition(index)
            {
                self.stale.push(index);
            }
        }
        release(settled);
        Poll::Ready(())
    }

    /// Waits for [`Self::poll_settled`]. Cancel-safe.
    pub(super) fn settled(&mut self) -> impl Future<Output = ()> {
        poll_fn(|context| self.poll_settled(context))
    }

    /// The fetches that have been planned since the last request.
    pub(super) fn unsent_fetches(&self) -> impl Iterator<Item = (&Partition, &ReplicaFetch)> {
        let unsent = self.unsent.iter().filter_map(|index| self.partitions.get(*index)?.as_ref());
        unsent.filter_map(|planned| Some((&*planned.partition, planned.next.as_ref()?)))
    }

    /// Makes the next refresh visit a partition.
    pub(super) fn mark_stale(&mut self, index: usize) {
        self.stale.push(index);
    }

    pub(super) fn clock(&self) -> SteadyClock {
        self.clock
    }
}

/// Drops references to partitions. Closing the files of a deleted log waits for the disk.
fn release(mut partitions: Vec<Arc<Partition>>) {
    partitions.retain(|partition| Arc::strong_count(partition) == 1);
    if !partitions.is_empty() {
        drop(blocking::spawn(move || drop(partitions)));
    }
}

#[cfg(test)]
mod tests {
    use milena_cluster::replica::follower::LeaderAndEpoch;
    use milena_protocol::api::fetch::FetchPartitionResponse;
    use milena_protocol::codec::Records;
    use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp, Uuid};
    use milena_protocol::record::batch::patch;
    use milena_protocol::record::{BatchBuilder, BatchOptions};
    use milena_storage::{DirectoryOptions, LogConfig, LogDirectory, RealDisk};

    use super::*;
    use crate::replicas::follower_step::FetchResponseTiming;
    use crate::replicas::partition::follow::AfterResponse;

    const LEADER: NodeId = NodeId(2);
    const SECOND: Duration = Duration::from_secs(1);

    /// Returns followers, and a plan whose session has the first of them.
    fn followers(count: usize) -> (impl Sized, Vec<Arc<Partition>>, FetchPlan) {
        let root = tempfile::tempdir().unwrap();
        let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
        let directory = LogDirectory::open(root.path(), options, Arc::new(RealDisk)).unwrap();
        let follower = |index| {
            let (id, index) = (Uuid::from_u128(9 << 64), PartitionIndex(index));
            let log = directory.open_log("t", id, index, LogConfig::default()).unwrap();
            let partition = Arc::new(Partition::led_alone(directory.id(), log));
            partition.follow(LeaderAndEpoch { leader: LEADER, epoch: LeaderEpoch(1) }).unwrap();
            partition
        };
        let partitions: Vec<_> = (0..).take(count).map(follower).collect();
        let mut plan = FetchPlan::new(LEADER, SteadyClock::default());
        assign(&mut plan, &partitions[..1]);
        assert_eq!(next_request(&mut plan, true), [true]);
        ((directory, root), partitions, plan)
    }

    fn assign(plan: &mut FetchPlan, partitions: &[Arc<Partition>]) {
        plan.change(partitions.iter().map(|it| (it.key(), Some(Arc::clone(it)))).collect());
    }

    /// Returns for each partition that the next request names whether it is fetched or removed.
    fn next_request(plan: &mut FetchPlan, is_new_session: bool) -> Vec<bool> {
        assert_eq!(plan.refresh(is_new_session), is_new_session, "the session was replaced");
        let mut named = Vec::new();
        plan.send(is_new_session, |_, fetch| named.push(fetch.is_some()));
        named
    }

    fn receives(plan: &mut FetchPlan, partition: &Partition) -> bool {
        let index = plan.index_of(&partition.key()).unwrap();
        plan.mark_stale(index);
        plan.requested(index).is_some()
    }

    /// Applies a response with `count` records to the partition's next fetch.
    fn respond(partition: &Partition, count: usize) -> AfterResponse {
        let now = partition.now();
        let NextFetch::Now(fetch) = partition.plan_next_fetch(now) else { panic!("no fetch") };
        let mut response =
            FetchPartitionResponse { log_start_offset: Offset(0), ..Default::default() };
        if count > 0 {
            let mut batch = BatchBuilder::new(BatchOptions::default());
            for _ in 0..count {
                batch.append(Timestamp(1), None, Some(b"v"), &[]);
            }
            let mut batch = batch.build().unwrap().to_vec();
            patch::place(&mut batch, fetch.fetch_offset, LeaderEpoch(1));
            response.records = Some(Records(batch.into()));
        }
        let time = FetchResponseTiming { appended_at: Timestamp(1), now, longest_rest: SECOND };
        partition.take(&fetch, &response, &time).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_yields_the_fetch_that_another_visit_would_plan() {
        let (_directory, partitions, mut plan) = followers(1);
        let AfterResponse::Fetch(next) = respond(&partitions[0], 3) else { panic!("it waits") };
        assert_eq!(next.fetch_offset, Offset(3));
        assert_eq!(partitions[0].plan_next_fetch(plan.now), NextFetch::Now(next));
        plan.advance(0, next);
        assert!(plan.requested(0).is_none(), "a response would apply to a fetch that was not sent");
        assert_eq!(next_request(&mut plan, false), [true]);
        assert_eq!(plan.requested(0).map(|it| *it.1), Some(next));
    }

    #[tokio::test(start_paused = true)]
    async fn a_sweep_skips_a_partition_only_while_its_last_response_is_recent() {
        let (_directory, partitions, mut plan) = followers(1);
        tokio::time::advance(Duration::from_millis(50)).await;
        assert!(next_request(&mut plan, false).is_empty());
        let AfterResponse::Fetch(next) = respond(&partitions[0], 1) else { panic!("it waits") };
        plan.advance(0, next);
        for (pause, is_visited) in [(Duration::from_millis(100), false), (SECOND, true)] {
            tokio::time::advance(pause).await;
            partitions[0].rest(SECOND);
            assert_eq!(next_request(&mut plan, false), [!is_visited]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_yields_no_fetch_that_would_acknowledge_unsynced_records() {
        let (_directory, partitions, _) = followers(1);
        respond(&partitions[0], 0);
        partitions[0].set_replacement(true);
        let sync = FetchFollowUp { sync_to: Some(Offset(3)), ..Default::default() };
        assert_eq!(respond(&partitions[0], 3), AfterResponse::Settle(sync));
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_partition_that_syncs_leaves_the_session_until_it_has_synced() {
        let (_directory, partitions, mut plan) = followers(2);
        assign(&mut plan, &partitions[1..]);
        assert_eq!(next_request(&mut plan, false), [true]);
        respond(&partitions[0], 0);
        partitions[0].set_replacement(true);
        let AfterResponse::Settle(sync) = respond(&partitions[0], 3) else { panic!("no sync") };
        plan.settle(Arc::clone(&partitions[0]), sync);
        assert_eq!(next_request(&mut plan, false), [false]);
        assert_eq!(next_request(&mut plan, true), [true], "a new session has only the other one");
        assert_eq!(plan.max_wait(SECOND, || true), SECOND);
        assert_eq!(plan.max_wait(SECOND, || false), Duration::from_millis(1));

        plan.settled().await;
        assert_eq!(partitions[0].reader().offsets().flushed_offset, Offset(3));
        let acknowledged: Vec<_> = plan.unsent_fetches().map(|it| it.1.fetch_offset).collect();
        assert_eq!(acknowledged, [Offset(3)]);
        assert!(plan.requested(0).is_none(), "a response would apply to a fetch that was not sent");
        assert_eq!(next_request(&mut plan, false), [true]);
        assert_eq!(plan.max_wait(SECOND, || false), SECOND);
    }

    #[tokio::test(start_paused = true)]
    async fn a_partition_is_planned_again_only_when_it_is_stale_or_swept() {
        let (_directory, partitions, mut plan) = followers(1);
        assert_eq!(next_request(&mut plan, true), [true], "a new session names everything");

        // The plan learns of a backoff only by visiting the partition.
        partitions[0].rest(SECOND);
        assert!(next_request(&mut plan, false).is_empty(), "an idle partition was visited");
        assert!(receives(&mut plan, &partitions[0]));
        assert_eq!(next_request(&mut plan, false), [false]);

        tokio::time::advance(plan.max_wait(SECOND, || true)).await;
        assert_eq!(next_request(&mut plan, false), [true]);
        tokio::time::advance(sweep_interval(1)).await;
        partitions[0].rest(SECOND);
        assert_eq!(next_request(&mut plan, false), [false]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_lane_waits_until_the_previous_one_has_synced_the_followed_epoch() {
        let (_directory, partitions, _) = followers(1);
        let partition = &partitions[0];
        partition.set_replacement(true);
        let AfterResponse::Settle(follow_up) = respond(partition, 0) else { panic!("no sync") };

        let mut plan = FetchPlan::new(LEADER, SteadyClock::default());
        assign(&mut plan, &partitions);
        assert!(next_request(&mut plan, true).is_empty(), "an unsynced epoch is reported");
        partition.settled(follow_up).await;
        tokio::time::advance(plan.max_wait(SECOND, || true)).await;
        assert_eq!(next_request(&mut plan, true), [true]);
    }

    #[tokio::test(start_paused = true)]
    async fn many_partitions_join_a_session_in_steps_and_leave_it_at_once() {
        let (_directory, partitions, mut plan) = followers(ADDED_TOGETHER + 2);
        assign(&mut plan, &partitions[1..]);
        assert_eq!(next_request(&mut plan, false), [true; ADDED_TOGETHER]);
        assert_eq!(plan.max_wait(SECOND, || true), Duration::from_millis(1));
        assert_eq!(next_request(&mut plan, false), [true]);
        assert_eq!(plan.max_wait(SECOND, || true), SECOND);

        plan.change(partitions[1..].iter().map(|it| (it.key(), None)).collect());
        assert_eq!(next_request(&mut plan, false), [false; ADDED_TOGETHER + 1]);
        assert_eq!(plan.partitions.len(), 1, "removed partitions still take memory");
    }

    #[tokio::test(start_paused = true)]
    async fn a_reassigned_partition_takes_no_response_until_it_has_rejoined_the_session() {
        let (_directory, partitions, mut plan) = followers(2);
        assign(&mut plan, &partitions[1..]);
        assert_eq!(next_request(&mut plan, false), [true]);
        assign(&mut plan, &partitions[1..]);
        for is_fetched in [false, true] {
            assert!(receives(&mut plan, &partitions[0]) && !receives(&mut plan, &partitions[1]));
            assert_eq!(next_request(&mut plan, false), [is_fetched]);
        }
        assert!(receives(&mut plan, &partitions[1]));
    }
}
