//! WriteTxnMarkers (27), versions 1–2: writes the markers that end transactions into logs.
//!
//! Coordinators on other brokers send it. An administrator sends it to end a hanging transaction;
//! that marker goes straight into the log, without the coordinator. Version 2 has the transaction
//! version (KIP-1228).

use std::sync::Arc;

use milena_cluster::coordinator::ProducerIdentity;
use milena_cluster::metadata::image::ZOOKEEPER_TOPIC;
use milena_coordinators::transaction::MarkerOutcome;
use milena_protocol::api::write_txn_markers::{
    WriteTxnMarkersMarker, WriteTxnMarkersMarkerResult, WriteTxnMarkersPartitionResult,
    WriteTxnMarkersRequest, WriteTxnMarkersResponse, WriteTxnMarkersTopicResult,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, PartitionIndex, ProducerId};
use milena_replication::replicas::partition::{AppendReceipt, Partition, TxnMarker};
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};
use tokio::time::Instant;

use crate::broker::Broker;
use crate::coordinators::txn_markers::{MARKER_TIMEOUT, append_marker, begin_syncs, committed};

/// The first transaction version in which the epoch of a marker is above that of the producer.
const RAISES_EPOCH: i8 = 2;

/// A marker that was appended and has to be replicated, or why it was not appended.
type MarkerAppendResult = Result<(Arc<Partition>, AppendReceipt), ErrorCode>;

/// A marker with its partitions, topic by topic.
struct PendingMarker {
    producer_id: ProducerId,
    topics: Vec<(Text, Vec<(PartitionIndex, MarkerAppendResult)>)>,
}

/// Writes every marker, and responds once they are committed.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: WriteTxnMarkersRequest,
) -> WriteTxnMarkersResponse {
    let requester = &context.peer.requester;
    let resource = AclResource::Cluster;
    let may_write = broker.security.authorizer.sees(requester, AclOperation::Alter, resource)
        || broker.allows(&context, AclOperation::ClusterAction, resource);
    let deadline = Instant::now() + MARKER_TIMEOUT;
    // All markers are appended before the first one is waited for.
    let mut begun = Vec::with_capacity(request.markers.len());
    for marker in request.markers {
        begun.push(begin(&broker, marker, may_write, deadline).await);
    }
    let partitions = begun.iter().flat_map(|marker| &marker.topics).flat_map(|topic| &topic.1);
    begin_syncs(partitions.filter_map(|(_, began)| began.as_ref().ok()));
    let mut markers = Vec::with_capacity(begun.len());
    for marker in begun {
        markers.push(marker.await_replication(deadline).await);
    }
    WriteTxnMarkersResponse { markers }
}

async fn begin(
    broker: &Broker,
    requested: WriteTxnMarkersMarker,
    may_write: bool,
    deadline: Instant,
) -> PendingMarker {
    let marker = TxnMarker {
        producer: ProducerIdentity { id: requested.producer_id, epoch: requested.producer_epoch },
        is_commit: requested.transaction_result,
        coordinator_epoch: LeaderEpoch(requested.coordinator_epoch),
        is_raised: requested.transaction_version >= RAISES_EPOCH,
    };
    let mut topics = Vec::with_capacity(requested.topics.len());
    for topic in requested.topics {
        let mut partitions = Vec::with_capacity(topic.partition_indexes.len());
        for index in topic.partition_indexes {
            let began = if !may_write {
                Err(ErrorCode::CLUSTER_AUTHORIZATION_FAILED)
            } else if Instant::now() >= deadline {
                // An earlier marker has waited for its disk. The coordinator may have sent this one
                // again since, and it would now end the producer's next transaction.
                Err(ErrorCode::REQUEST_TIMED_OUT)
            } else {
                append(broker, &topic.name, index, marker).await
            };
            partitions.push((index, began));
        }
        topics.push((topic.name, partitions));
    }
    PendingMarker { producer_id: requested.producer_id, topics }
}

async fn append(
    broker: &Broker,
    topic: &Text,
    index: PartitionIndex,
    marker: TxnMarker,
) -> MarkerAppendResult {
    // No transaction writes to it, and a marker is not a valid entry of its log.
    if *topic == ZOOKEEPER_TOPIC {
        return Err(ErrorCode::INVALID_TOPIC_EXCEPTION);
    }
    let topic_id = broker.metadata.image().topic(topic).map(|topic| topic.id());
    let topic_id = topic_id.ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
    let partition = broker.replicas.leading(&topic_id, index)?;
    let placed = append_marker(&broker.coordinators.groups, &partition, marker).await?;
    Ok((partition, placed))
}

impl PendingMarker {
    async fn await_replication(self, deadline: Instant) -> WriteTxnMarkersMarkerResult {
        let mut topics = Vec::with_capacity(self.topics.len());
        for (name, begun) in self.topics {
            let mut partitions = Vec::with_capacity(begun.len());
            for (partition_index, began) in begun {
                let error_code = await_replication(began, deadline).await;
                partitions.push(WriteTxnMarkersPartitionResult { partition_index, error_code });
            }
            topics.push(WriteTxnMarkersTopicResult { name, partitions });
        }
        WriteTxnMarkersMarkerResult { producer_id: self.producer_id, topics }
    }
}

async fn await_replication(began: MarkerAppendResult, deadline: Instant) -> ErrorCode {
    match began {
        Ok((partition, placed)) => match committed(&partition, &placed, deadline).await {
            MarkerOutcome::Written | MarkerOutcome::Gone => ErrorCode::NONE,
            MarkerOutcome::Failed(code) => code,
        },
        Err(code) => code,
    }
}
