//! First and end offsets of partitions without a local replica, requested from their leaders with
//! one request for each leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;

use milena_protocol::api::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use milena_protocol::api::metadata::MetadataTopic;
use milena_protocol::codec::Text;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp};
use milena_protocol::message::Message;
use tokio::time::timeout;

use crate::context::node_identity::query_unfiltered;
use crate::monitoring::group_lag::{GroupLag, IsolationLevel};
use milena_broker::broker::Broker;

/// The special timestamp for the first offset in ListOffsets.
pub const EARLIEST: Timestamp = Timestamp(-2);
/// The special timestamp for the end offset in ListOffsets.
pub const LATEST: Timestamp = Timestamp(-1);

/// The timeout for a leader's response.
const LEADER_TIMEOUT: Duration = Duration::from_millis(1500);

/// A topic's name and a partition.
pub type PartitionKey = (Text, PartitionIndex);

/// The first and end offsets of partitions.
#[derive(Debug, Default)]
pub struct OffsetRanges {
    isolation: IsolationLevel,
    found: BTreeMap<PartitionKey, (Offset, Offset)>,
}

impl OffsetRanges {
    /// Requests the offsets from the partitions' leaders. Partitions whose leader does not respond
    /// are omitted.
    pub async fn fetch(
        broker: &Broker,
        places: BTreeSet<PartitionKey>,
        isolation: IsolationLevel,
    ) -> Self {
        Self::fetch_within(broker, places, isolation, LEADER_TIMEOUT).await
    }

    async fn fetch_within(
        broker: &Broker,
        places: BTreeSet<PartitionKey>,
        isolation: IsolationLevel,
        patience: Duration,
    ) -> Self {
        let leaders = by_leader(broker, places);
        let answers = join_all(leaders.iter().map(async |(leader, places)| {
            let starts = offsets(broker, *leader, places, (EARLIEST, isolation));
            let ends = offsets(broker, *leader, places, (LATEST, isolation));
            timeout(patience, async { tokio::join!(starts, ends) }).await.unwrap_or_default()
        }));
        let mut found = BTreeMap::new();
        for (starts, ends) in answers.await {
            let range = |(place, start)| {
                let end = *ends.get(&place)?;
                Some((place, (start, end)))
            };
            found.extend(starts.into_iter().filter_map(range));
        }
        Self { isolation, found }
    }

    /// Returns the offset ranges of a topic's partitions, from local replicas or else from the
    /// leaders that respond within `patience`.
    pub async fn of_topic(
        broker: &Broker,
        topic: &MetadataTopic,
        partitions: impl Iterator<Item = PartitionIndex>,
        patience: Duration,
    ) -> BTreeMap<PartitionIndex, (Offset, Offset)> {
        let name = topic.name.clone().unwrap_or_default();
        let mut found = BTreeMap::new();
        let mut elsewhere = BTreeSet::new();
        for index in partitions {
            match broker.replicas.hosting(&topic.topic_id, index) {
                Ok(here) => {
                    let offsets = here.reader().offsets();
                    found.insert(index, (offsets.log_start_offset, offsets.high_watermark));
                }
                Err(_) => drop(elsewhere.insert((name.clone(), index))),
            }
        }
        let isolation = IsolationLevel::ReadUncommitted;
        let told = Self::fetch_within(broker, elsewhere, isolation, patience).await;
        found.extend(told.found.into_iter().map(|((_, index), range)| (index, range)));
        found
    }

    /// Returns the lag of a group whose next offset is `next`.
    #[must_use]
    pub fn lag(&self, place: &PartitionKey, next: Offset) -> Option<GroupLag> {
        let range = *self.found.get(place)?;
        Some(GroupLag::told(range, next, self.isolation))
    }
}

/// Groups partitions by their leader; leaves out those without one.
fn by_leader(
    broker: &Broker,
    places: BTreeSet<PartitionKey>,
) -> BTreeMap<NodeId, Vec<PartitionKey>> {
    let image = broker.metadata.image_owned();
    let mut led: BTreeMap<NodeId, Vec<PartitionKey>> = BTreeMap::new();
    for place in places {
        let partition = image.topic(&place.0).and_then(|topic| topic.partition(place.1));
        if let Some(partition) = partition {
            led.entry(partition.leader).or_default().push(place);
        }
    }
    led
}

async fn offsets(
    broker: &Broker,
    leader: NodeId,
    places: &[PartitionKey],
    (timestamp, isolation): (Timestamp, IsolationLevel),
) -> BTreeMap<PartitionKey, Offset> {
    let topics = places.chunk_by(|one, other| one.0 == other.0).map(|chunk| ListOffsetsTopic {
        name: chunk.first().map(|place| place.0.clone()).unwrap_or_default(),
        partitions: chunk
            .iter()
            .map(|place| ListOffsetsPartition {
                partition_index: place.1,
                current_leader_epoch: LeaderEpoch::NONE,
                timestamp,
            })
            .collect(),
    });
    let request = ListOffsetsRequest {
        replica_id: NodeId::NONE,
        isolation_level: i8::from(isolation == IsolationLevel::ReadCommitted),
        topics: topics.collect(),
        ..Default::default()
    };
    let answer = query_unfiltered(broker, leader, &request, ListOffsetsRequest::VERSIONS.max).await;
    let topics = answer.map(|answer| answer.topics).unwrap_or_default();
    let partitions = topics.into_iter().flat_map(|topic| {
        topic.partitions.into_iter().map(move |partition| (topic.name.clone(), partition))
    });
    let told = partitions.filter(|(_, partition)| partition.error_code.is_none());
    told.map(|(name, partition)| ((name, partition.partition_index), partition.offset)).collect()
}
