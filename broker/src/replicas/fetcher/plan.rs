//! What a lane fetches next. The plan is kept from fetch to fetch, so that a partition without
//! traffic costs nothing until the next sweep over all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milena_cluster::time::MonotonicTime;
use milena_protocol::partition::TopicIdPartition;
use tokio::time::Instant;

use super::super::fetch_session::sweep_interval;
use super::super::partition::Partition;
use super::super::role::{NextFetch, ReplicaFetch};
use super::lanes::FetcherLane;

/// The partitions to fetch now, and when to plan again.
#[derive(Default)]
pub(super) struct FetchPlan {
    pub(super) fetches: BTreeMap<TopicIdPartition, ReplicaFetch>,
    /// The partitions whose entry in `fetches` has changed since the last response.
    pub(super) unsent: BTreeSet<TopicIdPartition>,
    /// All partitions of the lane, as of the last sweep.
    pub(super) partitions: BTreeMap<TopicIdPartition, Arc<Partition>>,
    /// The partitions to plan again before the next fetch: those in the last response, and those
    /// that are omitted or throttled.
    pub(super) stale: BTreeSet<TopicIdPartition>,
    /// When an omitted partition may next be fetched.
    pub(super) next_at: Option<MonotonicTime>,
    /// When an omitted partition must be fetched without waiting for the response in flight.
    pub(super) urgent_at: Option<MonotonicTime>,
    /// Whether a partition is omitted because it is throttled.
    pub(super) has_withheld: bool,
    sweep_at: Option<Instant>,
}

impl FetchPlan {
    /// Updates the plan. All partitions are visited for a new session, after a time without
    /// fetches, and periodically, since retention and repair change a log without the fetcher.
    pub(super) fn refresh(&mut self, lane: &FetcherLane, is_new_session: bool) {
        let now = Instant::now();
        if is_new_session || self.fetches.is_empty() || self.sweep_at.is_none_or(|at| at <= now) {
            let members = lane.members().into_iter();
            self.partitions = members.map(|it| (it.key(), it)).collect();
            self.stale = self.partitions.keys().chain(self.fetches.keys()).copied().collect();
            self.sweep_at = Some(now + sweep_interval(self.partitions.len()));
        }
        (self.next_at, self.urgent_at, self.has_withheld) = (None, None, false);
        for key in std::mem::take(&mut self.stale) {
            let Some(partition) = self.partitions.get(&key) else {
                self.set_fetch(key, None);
                continue;
            };
            let is_throttled = partition.throttle().is_follower_throttled();
            let fetch = match partition.plan_next_fetch() {
                NextFetch::Now(fetch) if fetch.leadership.leader == lane.key().leader => {
                    Some(fetch)
                }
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
            if fetch.is_none() || is_throttled {
                self.stale.insert(key);
            }
            self.set_fetch(key, fetch);
        }
    }

    fn set_fetch(&mut self, key: TopicIdPartition, fetch: Option<ReplicaFetch>) {
        let before = match fetch {
            Some(fetch) => self.fetches.insert(key, fetch),
            None => self.fetches.remove(&key),
        };
        if before != fetch {
            self.unsent.insert(key);
        }
    }
}

fn keep_earlier(earliest: &mut Option<MonotonicTime>, at: MonotonicTime) {
    *earliest = Some(earliest.map_or(at, |earliest| earliest.min(at)));
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use milena_protocol::ids::NodeId;

    use super::super::super::tests::cluster::{PARTITION, ReplicationCluster, TOPIC_ID};
    use super::super::lanes::FetcherManager;
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_partition_is_planned_again_only_when_it_is_stale_or_swept() {
        let cluster = ReplicationCluster::new(&[]);
        let (lanes, partition) = (FetcherManager::new(1), cluster.partition(2));
        lanes.assign(&partition, NodeId(1));
        let lane = lanes.opened().await.remove(0);
        let mut plan = FetchPlan::default();
        plan.refresh(&lane, true);
        assert_eq!((plan.fetches.len(), plan.stale.len()), (1, 0));

        // The plan learns of a backoff only by visiting the partition.
        partition.rest(Duration::from_secs(1));
        plan.refresh(&lane, false);
        assert_eq!(plan.fetches.len(), 1, "an idle partition was visited");
        plan.stale.insert(TopicIdPartition::new(TOPIC_ID, PARTITION));
        plan.refresh(&lane, false);
        assert!(plan.fetches.is_empty() && plan.next_at.is_some());

        partition.resume();
        plan.refresh(&lane, false);
        assert_eq!(plan.fetches.len(), 1);
        lanes.remove(TOPIC_ID, PARTITION);
        tokio::time::advance(sweep_interval(1)).await;
        plan.refresh(&lane, false);
        assert!(plan.fetches.is_empty() && plan.partitions.is_empty());
    }
}
