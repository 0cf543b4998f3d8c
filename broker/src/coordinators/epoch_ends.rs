//! Finds out where leader epochs end, in this broker's logs or at their leaders.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::metadata::image::MetadataImage;
use milena_coordinators::group::LogEnds;
use milena_protocol::api::offset_for_leader_epoch::{
    OffsetForLeaderEpochPartition, OffsetForLeaderEpochRequest, OffsetForLeaderEpochTopic,
};
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};
use milena_protocol::partition::TopicIdPartition;
use milena_replication::peers::BrokerConnectionPool;
use milena_storage::LogOffsets;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::resources::CoordinatorResources;

/// The longest time for which a leader that hangs delays a commit or a fetch of offsets.
const TIMEOUT: Duration = Duration::from_secs(1);
/// How long commits do not query a leader that is silent. A connection's requests wait for each
/// other, so a timeout for each commit would hold up the client's heartbeats.
const SILENCE_PAUSE: Duration = Duration::from_secs(5);
const VERSION: i16 = 4;

/// An epoch of a partition's log, and the epoch of the leader that is queried for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EpochQuery {
    pub partition: TopicIdPartition,
    pub epoch: LeaderEpoch,
    pub leader_epoch: LeaderEpoch,
}

/// When each leader has last failed to respond.
#[derive(Default)]
pub(super) struct SilentLeaders(Mutex<BTreeMap<NodeId, Instant>>);

impl SilentLeaders {
    /// Awaits a leader's response, and remembers its absence.
    pub(super) async fn wait<T>(
        &self,
        leader: NodeId,
        response: impl Future<Output = Option<T>>,
    ) -> Option<T> {
        let response = timeout(TIMEOUT, response).await.ok().flatten();
        if response.is_none() {
            self.0.lock().insert(leader, Instant::now());
        }
        response
    }

    pub(super) fn contains(&self, leader: NodeId) -> bool {
        self.0.lock().get(&leader).is_some_and(|at| at.elapsed() < SILENCE_PAUSE)
    }
}

pub struct EpochEnds {
    pub(super) node: NodeId,
    pub(super) resources: CoordinatorResources,
    pub(super) leaders: BrokerConnectionPool,
    pub(super) silent: SilentLeaders,
}

impl EpochEnds {
    /// Returns how far the logs reach into which a client commits these offsets without a leader
    /// epoch. A local replica usually saves the request to the leader.
    ///
    /// Without a leader that responds, the log is taken to reach every offset. That is when records
    /// are about to be lost, and a needless setback only repeats some.
    pub async fn for_commit(&self, offsets: Vec<(TopicIdPartition, Offset)>) -> LogEnds {
        let (image, mut ends) = (self.resources.metadata.image_owned(), LogEnds::new());
        if image.admits_kafka() {
            return ends;
        }
        let (mut queries, mut remote) = (BTreeSet::new(), Vec::new());
        for (partition, offset) in offsets.into_iter().filter(|it| it.1 > Offset::ZERO) {
            let found = image.partition(partition.topic_id, partition.partition);
            let Some((leader, epoch)) = found.map(|it| (it.leader, it.leader_epoch)) else {
                continue;
            };
            let replica = self.resources.replicas.find(partition);
            let current = replica.filter(|it| it.reader().latest_epoch() == Some(epoch));
            let is_leader = leader == self.node;
            let local = current.and_then(|it| local_end(it.reader().offsets(), is_leader, offset));
            if let Some(end) = local {
                ends.insert(partition, (epoch, end));
                continue;
            }
            remote.push((partition, leader, epoch));
            if !self.silent.contains(leader) {
                queries.insert(EpochQuery { partition, epoch, leader_epoch: epoch });
            }
        }
        let found = self.find(queries).await.into_iter();
        for (partition, leader, epoch) in remote {
            if leader == NodeId::NONE || self.silent.contains(leader) {
                ends.insert(partition, (epoch, Offset(i64::MAX)));
            }
        }
        ends.extend(found.map(|(query, end)| (query.partition, (query.epoch, end))));
        ends
    }

    /// Returns the end offsets from the leaders that respond; −1 where they do not know the epoch.
    pub(super) async fn find(&self, queries: BTreeSet<EpochQuery>) -> BTreeMap<EpochQuery, Offset> {
        let (image, mut ends) = (self.resources.metadata.image_owned(), BTreeMap::new());
        // By epoch too, because a request has one entry for each partition.
        let mut remote: BTreeMap<(NodeId, LeaderEpoch), BTreeMap<_, _>> = BTreeMap::new();
        for query in queries {
            let TopicIdPartition { topic_id, partition } = query.partition;
            let leader = image.partition(topic_id, partition).map_or(NodeId::NONE, |it| it.leader);
            if leader == self.node {
                let replicas = &self.resources.replicas;
                let led = replicas.leading_in_epoch(&topic_id, partition, query.leader_epoch).ok();
                let end = led.map(|it| it.end_offset_for_epoch(query.epoch));
                ends.extend(end.map(|end| (query, end.map_or(Offset::NONE, |it| it.1))));
            } else if leader != NodeId::NONE {
                remote.entry((leader, query.epoch)).or_default().insert(query.partition, query);
            }
        }
        let mut requests = Vec::new();
        for ((leader, _), queries) in &remote {
            requests.push(self.silent.wait(*leader, self.request(&image, *leader, queries)));
        }
        ends.extend(join_all(requests).await.into_iter().flatten().flatten());
        ends
    }

    async fn request(
        &self,
        image: &MetadataImage,
        leader: NodeId,
        queries: &BTreeMap<TopicIdPartition, EpochQuery>,
    ) -> Option<Vec<(EpochQuery, Offset)>> {
        let mut topics: BTreeMap<_, OffsetForLeaderEpochTopic> = BTreeMap::new();
        for (key, query) in queries {
            let Some(found) = image.topic_by_id(key.topic_id) else { continue };
            let topic = topics.entry(key.topic_id).or_default();
            topic.topic.clone_from(found.name());
            topic.partitions.push(OffsetForLeaderEpochPartition {
                partition: key.partition,
                current_leader_epoch: query.leader_epoch,
                leader_epoch: query.epoch,
            });
        }
        let topics = topics.into_values().collect();
        let request = OffsetForLeaderEpochRequest { replica_id: NodeId::NONE, topics };
        let response = self.leaders.send(leader, &request, VERSION).await?;
        let mut ends = Vec::new();
        for topic in response.topics {
            let Some(id) = image.topic(&topic.topic).map(|it| it.id()) else { continue };
            for found in topic.partitions.iter().filter(|it| it.error_code.is_none()) {
                let query = queries.get(&TopicIdPartition::new(id, found.partition));
                ends.extend(query.map(|query| (*query, found.end_offset)));
            }
        }
        Some(ends)
    }
}

/// Returns the end that a local replica proves for a commit, or `None` if the leader may know more.
///
/// Records above the high watermark prove nothing. A leader that this broker has not heard of yet
/// may have replaced them, and the client may have read those of that leader.
fn local_end(log: LogOffsets, is_leader: bool, committed: Offset) -> Option<Offset> {
    (is_leader || committed <= log.high_watermark).then_some(log.high_watermark)
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[test]
    fn an_unreplicated_tail_is_no_evidence_for_a_commit() {
        let log = LogOffsets {
            log_start_offset: Offset::ZERO,
            local_start_offset: Offset::ZERO,
            log_end_offset: Offset(120),
            high_watermark: Offset(100),
            flushed_offset: Offset(120),
        };
        assert_eq!(local_end(log, true, Offset(110)), Some(Offset(100)));
        assert_eq!(local_end(log, false, Offset(110)), None, "a follower queries the leader");
        assert_eq!(local_end(log, false, Offset(100)), Some(Offset(100)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_is_skipped_for_a_while_after_a_timeout() {
        let silent = SilentLeaders::default();
        assert_eq!(silent.wait(NodeId(1), pending::<Option<i32>>()).await, None);
        assert_eq!(silent.wait(NodeId(2), ready(Some(7))).await, Some(7));
        assert!(silent.contains(NodeId(1)));
        assert!(!silent.contains(NodeId(2)));
        tokio::time::advance(SILENCE_PAUSE).await;
        assert!(!silent.contains(NodeId(1)));
    }
}
