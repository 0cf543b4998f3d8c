//! Recognizes a lag that consists only of transaction markers. Many consumers commit the offset
//! after their last record, which in a transactional topic is that of a marker.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use futures_util::future::join_all;
use milena_client::admin::TopicPartition;
use milena_protocol::api::fetch::{FetchPartition, FetchRequest, FetchTopic};
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex};
use milena_protocol::record::run::Batches;
use milena_replication::replicas::partition::Partition;
use milena_reports::lag::{MAX_MARKER_LAG, PartitionLag};
use milena_runtime::system::blocking;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::broker::Broker;

/// The newest version of Fetch that identifies topics by name.
const VERSION: i16 = 12;
/// Marks a fetch outside of any fetch session (KIP-227).
const NO_SESSION: i32 = -1;
/// The size of a fetch from one partition, which has space for the most markers.
const PARTITION_BYTES: i32 = 128 * MAX_MARKER_LAG as i32;
/// The size of a fetch from all partitions of a leader.
const RESPONSE_BYTES: i32 = 16 << 20;

/// The offsets that a group has not read: the first, and the end.
type Unread = (Offset, Offset);
/// What groups have left to read in each partition.
type UnreadByPartition = BTreeMap<TopicPartition, BTreeSet<Unread>>;
/// The unread offsets that hold only markers.
type OnlyMarkers = BTreeSet<(TopicPartition, Unread)>;

/// Sets each lag to zero that is only markers, in local replicas or else at the leaders, with this
/// node's identity. A lag that cannot be checked within `limit` stays as it is.
pub fn clear_marker_lags<'a>(
    broker: &'a Broker,
    lags: &'a mut [PartitionLag],
    limit: Duration,
) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        let image = broker.metadata.image_owned();
        let (mut local, mut remote) = (Vec::new(), BTreeMap::<NodeId, UnreadByPartition>::new());
        for lag in lags.iter() {
            let (Some(unread), Some(topic)) = (unread(lag), image.topic(&lag.partition.0)) else {
                continue;
            };
            let (partition, index) = (lag.partition.clone(), lag.partition.1);
            let leader = topic.partition(index).map_or(NodeId::NONE, |it| it.leader);
            // A follower may not have the marker yet, if the range is the leader's.
            let replica = broker.replicas.hosting(&topic.id(), index).ok();
            match replica.filter(|it| it.reader().offsets().high_watermark >= unread.1) {
                Some(replica) => local.push((replica, (partition, unread))),
                None if leader == NodeId::NONE || leader == broker.node_id => {}
                None => {
                    remote.entry(leader).or_default().entry(partition).or_default().insert(unread);
                }
            }
        }
        let mut requests = Vec::new();
        for (leader, partitions) in remote {
            requests.push(timeout(limit, find_at_leader(broker, leader, partitions)));
        }
        let (mut found, at_leaders) =
            tokio::join!(find_locally(broker, local, limit), join_all(requests));
        found.extend(at_leaders.into_iter().flatten().flatten());
        for lag in lags {
            if unread(lag).is_some_and(|unread| found.contains(&(lag.partition.clone(), unread))) {
                lag.set_oldest(None, broker.clock.now());
            }
        }
    })
}

/// Returns the unread offsets, if they are few enough to be checked.
fn unread(lag: &PartitionLag) -> Option<Unread> {
    lag.may_be_only_markers().then_some((lag.next()?, lag.range?.end))
}

async fn find_locally(
    broker: &Broker,
    candidates: Vec<(Arc<Partition>, (TopicPartition, Unread))>,
    limit: Duration,
) -> OnlyMarkers {
    if candidates.is_empty() {
        return OnlyMarkers::new();
    }
    // A search outlives its timeout while a disk hangs.
    static SEARCHES: Semaphore = Semaphore::const_new(32);
    let Ok(permit) = SEARCHES.try_acquire() else { return OnlyMarkers::new() };
    let (tiering, deadline) = (Arc::clone(&broker.tiering), Instant::now() + limit);
    let finding = blocking::spawn(move || {
        let _permit = permit;
        let in_time = candidates.into_iter().take_while(|_| Instant::now() < deadline);
        let found = in_time.filter(|(replica, (_, unread))| {
            matches!(tiering.first_timestamp_from(replica, *unread, false), Ok(None))
        });
        found.map(|(_, candidate)| candidate).collect::<OnlyMarkers>()
    });
    timeout(limit, finding).await.ok().and_then(Result::ok).unwrap_or_default()
}

/// A request can name a partition only once, so each round checks its highest unread offset. If a
/// record follows that, one follows the lower offsets too.
async fn find_at_leader(
    broker: &Broker,
    leader: NodeId,
    mut candidates: UnreadByPartition,
) -> OnlyMarkers {
    let mut found = OnlyMarkers::new();
    while !candidates.is_empty() {
        let request = fetch_request(&candidates);
        let Some(response) = broker.peers.questions.send(leader, &request, VERSION).await else {
            break;
        };
        let mut lower = UnreadByPartition::new();
        for topic in &response.responses {
            for fetched in &topic.partitions {
                let partition = (topic.topic.to_string(), fetched.partition_index);
                let Some(mut all) = candidates.remove(&partition) else { continue };
                let (Some(unread), Some(records)) = (all.pop_last(), &fetched.records) else {
                    continue;
                };
                if has_only_markers(&records.0, unread.1) {
                    lower.extend((!all.is_empty()).then(|| (partition.clone(), all)));
                    found.insert((partition, unread));
                }
            }
        }
        candidates = lower;
    }
    found
}

fn fetch_request(candidates: &UnreadByPartition) -> FetchRequest {
    let mut topics: BTreeMap<&str, Vec<FetchPartition>> = BTreeMap::new();
    for ((topic, index), all) in candidates {
        let highest = all.last().map(|(first, _)| fetch_partition(*index, *first));
        topics.entry(topic).or_default().extend(highest);
    }
    let topics = topics.into_iter().map(|(topic, partitions)| FetchTopic {
        topic: topic.into(),
        partitions,
        ..Default::default()
    });
    FetchRequest {
        replica_id: NodeId::NONE,
        max_bytes: RESPONSE_BYTES,
        session_epoch: NO_SESSION,
        topics: topics.collect(),
        ..Default::default()
    }
}

fn fetch_partition(partition: PartitionIndex, fetch_offset: Offset) -> FetchPartition {
    FetchPartition {
        partition,
        current_leader_epoch: LeaderEpoch::NONE,
        fetch_offset,
        partition_max_bytes: PARTITION_BYTES,
        ..Default::default()
    }
}

/// Returns whether the batches reach `end` without a record.
fn has_only_markers(batches: &[u8], end: Offset) -> bool {
    Batches::new(batches)
        .take_while(|batch| batch.attributes().is_control() || batch.record_count() == 0)
        .any(|batch| batch.next_offset() >= end)
}
