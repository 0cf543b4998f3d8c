//! Has other replicas sync their logs, before a durable step relies on their records.
//!
//! The request is a [position query](super::replica_positions) at [`SYNC_OFFSET`]. A replica
//! responds once all that its log had is on its disk. It leaves that to its periodic sync for the
//! request's `max_wait_ms`. Apache Kafka responds without a sync.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::api::fetch::{FetchPartition, FetchRequest, FetchTopic};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};
use milena_protocol::partition::TopicIdPartition;
use milena_runtime::telemetry::names::PartitionName;
use tokio::time::timeout;

use super::replica_positions::{FETCH_VERSION, position_query};
use crate::peers::BrokerConnectionPool;

/// The fetch offset that requests a sync.
pub const SYNC_OFFSET: Offset = Offset(i64::MAX);
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns once all records that were committed before the call are on the disks of the replicas
/// that `image` has in the ISR. They may wait up to `delay` for their periodic sync.
///
/// # Errors
/// Which replica has not confirmed that. It may be in another leader epoch than `image`.
pub async fn sync_in_sync_replicas(
    brokers: &BrokerConnectionPool,
    image: &MetadataImage,
    partitions: &[TopicIdPartition],
    delay: Duration,
) -> Result<(), String> {
    let mut by_broker: BTreeMap<NodeId, Vec<FetchTopic>> = BTreeMap::new();
    for key in partitions {
        let Some(topic) = image.topic_by_id(key.topic_id) else { continue };
        let Some(partition) = topic.partition(key.partition) else { continue };
        if partition.leader == NodeId::NONE {
            return Err(format!("{} has no leader", PartitionName(topic.name(), key.partition)));
        }
        for node in &partition.isr {
            let topics = by_broker.entry(*node).or_default();
            add_partition(topics, image, *key, partition.leader_epoch);
        }
    }
    let requests = by_broker.into_iter().map(|(node, topics)| send(brokers, node, topics, delay));
    join_all(requests).await.into_iter().collect()
}

/// As [`sync_in_sync_replicas`], for one replica in a leader epoch.
pub(super) async fn sync_replica(
    brokers: &BrokerConnectionPool,
    image: &MetadataImage,
    key: TopicIdPartition,
    (node, epoch): (NodeId, LeaderEpoch),
) -> Result<(), String> {
    let mut topics = Vec::new();
    add_partition(&mut topics, image, key, epoch);
    send(brokers, node, topics, Duration::ZERO).await
}

fn add_partition(
    topics: &mut Vec<FetchTopic>,
    image: &MetadataImage,
    TopicIdPartition { topic_id, partition }: TopicIdPartition,
    current_leader_epoch: LeaderEpoch,
) {
    let wanted = FetchPartition {
        partition,
        current_leader_epoch,
        fetch_offset: SYNC_OFFSET,
        partition_max_bytes: 0,
        ..Default::default()
    };
    match topics.last_mut().filter(|last| last.topic_id == topic_id) {
        Some(last) => last.partitions.push(wanted),
        None => {
            let topic = image.topic_by_id(topic_id).map(|it| it.name().clone()).unwrap_or_default();
            topics.push(FetchTopic { topic, topic_id, partitions: vec![wanted] });
        }
    }
}

async fn send(
    brokers: &BrokerConnectionPool,
    node: NodeId,
    topics: Vec<FetchTopic>,
    delay: Duration,
) -> Result<(), String> {
    let count: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
    let max_wait_ms = i32::try_from(delay.as_millis()).unwrap_or(i32::MAX);
    let request = FetchRequest { max_wait_ms, ..position_query(topics) };
    let sent = timeout(delay + SYNC_TIMEOUT, brokers.send(node, &request, FETCH_VERSION)).await;
    let Ok(Some(response)) = sent else {
        brokers.forget(node);
        return Err(format!("broker {node} does not confirm a sync"));
    };
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let codes: Vec<ErrorCode> = partitions.map(|partition| partition.error_code).collect();
    // Apache Kafka knows no such request.
    let is_failure =
        |code: &&ErrorCode| !code.is_none() && **code != ErrorCode::OFFSET_OUT_OF_RANGE;
    match codes.iter().chain([&response.error_code]).find(is_failure) {
        Some(code) => Err(format!("broker {node} does not confirm a sync: {code}")),
        None if codes.len() < count => Err(format!("broker {node} does not confirm a sync")),
        None => Ok(()),
    }
}
