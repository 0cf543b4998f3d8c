//! The records that a share group has yet to receive because of its delivery delay.
//!
//! They have no stored state, so they are counted by their timestamps.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use milena_client::admin::TopicPartition;
use milena_cluster::metadata::image::TopicImage;
use milena_protocol::api::describe_share_group_offsets::WaitingRecords;
use milena_protocol::ids::{NodeId, Offset, PartitionIndex, Timestamp};
use tokio::time::timeout;

use crate::broker::Broker;
use crate::services::tiering::{TimestampSearch, Wanted};
use crate::status::offset_ranges::{LARGEST, LATEST, request_offsets};

/// How long to wait for a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);

/// The end of a log, from its first record that is younger than the delay.
#[derive(Clone, Copy, Debug)]
struct YoungRecords {
    first: Offset,
    end: Offset,
    first_timestamp: Timestamp,
    largest_timestamp: Timestamp,
}

/// Returns the delayed records from these start offsets on. A partition is omitted if it has none,
/// or its leader does not respond.
pub async fn delayed_records(
    broker: &Broker,
    topic: &TopicImage,
    starts: &[(PartitionIndex, Offset)],
    delay: Duration,
) -> BTreeMap<PartitionIndex, WaitingRecords> {
    let mut delayed = BTreeMap::new();
    if delay.is_zero() {
        return delayed;
    }
    let delay_ms = i64::try_from(delay.as_millis()).unwrap_or(i64::MAX);
    let now = broker.clock.now();
    let since = Timestamp(now.0.saturating_sub(delay_ms).max(0));
    let mut by_leader: BTreeMap<NodeId, Vec<TopicPartition>> = BTreeMap::new();
    for (index, _) in starts {
        if let Some(partition) = topic.partition(*index).filter(|it| it.leader != NodeId::NONE) {
            by_leader.entry(partition.leader).or_default().push((topic.name().to_string(), *index));
        }
    }
    let mut searches = Vec::new();
    for (leader, partitions) in &by_leader {
        searches.push(timeout(LEADER_TIMEOUT, async move {
            match *leader == broker.node_id {
                true => search_locally(broker, topic, partitions, since).await,
                false => search_at(broker, *leader, partitions, since).await,
            }
        }));
    }
    let mut found: BTreeMap<PartitionIndex, YoungRecords> = BTreeMap::new();
    found.extend(join_all(searches).await.into_iter().flatten().flatten());
    // A timestamp in the future does not prolong the delay.
    let due_at = |timestamp: Timestamp| Timestamp(timestamp.min(now).0.saturating_add(delay_ms));
    for (index, start) in starts {
        let Some(young) = found.get(index) else { continue };
        let records = young.end.0 - young.first.max(*start).0;
        let (first, last) = (due_at(young.first_timestamp), due_at(young.largest_timestamp));
        delayed.extend(WaitingRecords::new(records, first, last).map(|it| (*index, it)));
    }
    delayed
}

async fn search_locally(
    broker: &Broker,
    topic: &TopicImage,
    partitions: &[TopicPartition],
    since: Timestamp,
) -> Vec<(PartitionIndex, YoungRecords)> {
    let (mut ends, mut searches) = (Vec::new(), Vec::new());
    for (_, index) in partitions {
        let Ok(partition) = broker.replicas.leading(&topic.id(), *index) else { continue };
        let upper = partition.reader().offsets().high_watermark;
        ends.push((*index, upper));
        for wanted in [Wanted::AtLeast(since), Wanted::Largest] {
            searches.push(TimestampSearch { partition: partition.clone(), wanted, upper });
        }
    }
    let results = broker.tiering.search_all(searches).await;
    let found = ends.into_iter().zip(results.chunks(2)).filter_map(|((index, end), results)| {
        let [Ok(Some(first)), Ok(Some(largest))] = results else { return None };
        let (first_timestamp, largest_timestamp) = (first.timestamp, largest.timestamp);
        Some((index, YoungRecords { first: first.offset, end, first_timestamp, largest_timestamp }))
    });
    found.collect()
}

async fn search_at(
    broker: &Broker,
    leader: NodeId,
    partitions: &[TopicPartition],
    since: Timestamp,
) -> Vec<(PartitionIndex, YoungRecords)> {
    let firsts = request_offsets(broker, leader, partitions, since).await;
    let largests = request_offsets(broker, leader, partitions, LARGEST).await;
    let ends = request_offsets(broker, leader, partitions, LATEST).await;
    let found = firsts.into_iter().filter_map(|(partition, (first, first_timestamp))| {
        let ((_, largest_timestamp), (end, _)) =
            (*largests.get(&partition)?, *ends.get(&partition)?);
        let young = YoungRecords { first, end, first_timestamp, largest_timestamp };
        (first != Offset::NONE).then_some((partition.1, young))
    });
    found.collect()
}
