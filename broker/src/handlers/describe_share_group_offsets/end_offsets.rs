//! The end offsets of partitions, from their leaders.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use milena_cluster::metadata::image::TopicImage;
use milena_protocol::api::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp};

use crate::broker::Broker;

/// The timestamp sentinel for the end offset.
const LATEST: Timestamp = Timestamp(-1);
/// The newest version of ListOffsets that is needed for it.
const VERSION: i16 = 6;

/// Queries the leaders for the end offsets of a topic's partitions, as consumers see them. Each
/// partition yields an offset or an error.
pub async fn of_partitions(
    broker: &Broker,
    topic: &TopicImage,
    partitions: Vec<PartitionIndex>,
) -> BTreeMap<PartitionIndex, Result<Offset, ErrorCode>> {
    let mut found = BTreeMap::new();
    let mut elsewhere: BTreeMap<NodeId, Vec<PartitionIndex>> = BTreeMap::new();
    for index in partitions {
        let leader = topic.partition(index).map_or(NodeId::NONE, |partition| partition.leader);
        if leader == broker.node_id {
            let partition = broker.replicas.leading(&topic.id(), index);
            let end = partition.map(|partition| partition.reader().offsets().high_watermark);
            found.insert(index, end);
        } else {
            elsewhere.entry(leader).or_default().push(index);
        }
    }
    let asked =
        elsewhere.into_iter().map(|(leader, partitions)| ask(broker, leader, topic, partitions));
    found.extend(join_all(asked).await.into_iter().flatten());
    found
}

async fn ask(
    broker: &Broker,
    leader: NodeId,
    topic: &TopicImage,
    partitions: Vec<PartitionIndex>,
) -> BTreeMap<PartitionIndex, Result<Offset, ErrorCode>> {
    let mut found: BTreeMap<PartitionIndex, Result<Offset, ErrorCode>> =
        partitions.iter().map(|index| (*index, Err(ErrorCode::LEADER_NOT_AVAILABLE))).collect();
    if leader == NodeId::NONE {
        return found;
    }
    let each = partitions.into_iter().map(|partition_index| ListOffsetsPartition {
        partition_index,
        current_leader_epoch: LeaderEpoch::NONE,
        timestamp: LATEST,
    });
    let topic = ListOffsetsTopic { name: topic.name().clone(), partitions: each.collect() };
    let request =
        ListOffsetsRequest { replica_id: NodeId::NONE, topics: vec![topic], ..Default::default() };
    let answer = broker.peers.questions.ask(leader, &request, VERSION).await;
    let answered = answer.into_iter().flat_map(|it| it.topics).flat_map(|it| it.partitions);
    found.extend(answered.map(|partition| {
        let end = match partition.error_code {
            ErrorCode::NONE => Ok(partition.offset),
            code => Err(code),
        };
        (partition.partition_index, end)
    }));
    found
}
