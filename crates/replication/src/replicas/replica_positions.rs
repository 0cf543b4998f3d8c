//! Queries the other replicas of a partition for their log positions.
//!
//! The query is a Fetch of no bytes with the replica id of a debugging tool, to which every replica
//! responds with its high watermark, also on Apache Kafka.

use milena_cluster::metadata::image::PartitionImage;
use milena_cluster::replica::tombstones::ReplicaReport;
use milena_protocol::api::fetch::{FetchPartition, FetchRequest, FetchTopic};
use milena_protocol::ids::{NodeId, Offset};

use crate::peers::BrokerConnectionPool;
use crate::replicas::partition::Partition;

const DEBUGGING_REPLICA: NodeId = NodeId(-2);
/// This version names topics by id, and still has the replica id in its original field.
pub(super) const FETCH_VERSION: i16 = 13;

/// One report for each replica other than `node`. Replicas outside the ISR are not queried.
pub async fn query_replica_positions(
    brokers: &BrokerConnectionPool,
    node: NodeId,
    partition: &Partition,
    assignment: &PartitionImage,
) -> Vec<ReplicaReport> {
    let wanted = FetchPartition {
        partition: partition.index(),
        current_leader_epoch: assignment.leader_epoch,
        fetch_offset: partition.reader().offsets().high_watermark,
        partition_max_bytes: 0,
        ..Default::default()
    };
    let topic = FetchTopic {
        topic: partition.topic().clone(),
        topic_id: partition.topic_id(),
        partitions: vec![wanted],
    };
    let request = position_query(vec![topic]);
    let mut reports = Vec::new();
    for other in assignment.replicas.iter().copied().filter(|other| *other != node) {
        let is_in_sync = assignment.isr.contains(&other);
        let end_offset = if is_in_sync { query(brokers, other, &request).await } else { None };
        reports.push(ReplicaReport { node: other, is_in_sync, end_offset });
    }
    reports
}

pub(super) fn position_query(topics: Vec<FetchTopic>) -> FetchRequest {
    FetchRequest {
        replica_id: DEBUGGING_REPLICA,
        max_wait_ms: 0,
        min_bytes: 0,
        max_bytes: 0,
        topics,
        ..Default::default()
    }
}

async fn query(
    brokers: &BrokerConnectionPool,
    node: NodeId,
    request: &FetchRequest,
) -> Option<Offset> {
    let response = brokers.send(node, request, FETCH_VERSION).await?;
    let partition = response.responses.first()?.partitions.first()?;
    partition.error_code.is_none().then_some(partition.high_watermark)
}
