//! AcknowledgeReceipts (24007), version 0: an HTTP worker acknowledges records. Each receipt has a
//! result of its own, and the response is sent once they are stored.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use milena_coordinators::share::partition::{acknowledgements, receipt_holder};
use milena_coordinators::share::state::SharePartitionKey;
use milena_protocol::api::acknowledge_receipts::{
    AcknowledgeReceiptsRequest, AcknowledgeReceiptsResponse, Receipt,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Uuid};
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;

const STALE: ErrorCode = ErrorCode::INVALID_RECORD_STATE;

/// A partition and a delivery id.
type DeliveryKey = (Uuid, PartitionIndex, i64);

/// Serves another node.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: AcknowledgeReceiptsRequest,
) -> AcknowledgeReceiptsResponse {
    let results = match broker.allows(&context, AclOperation::ClusterAction, AclResource::Cluster) {
        true => execute(&broker, &request).await,
        false => vec![ErrorCode::CLUSTER_AUTHORIZATION_FAILED; request.receipts.len()],
    };
    AcknowledgeReceiptsResponse { results }
}

/// Executes an authorized request, and returns the result of each receipt.
pub async fn execute(broker: &Broker, request: &AcknowledgeReceiptsRequest) -> Vec<ErrorCode> {
    let key = |it: &Receipt| (it.topic_id, it.partition_index, it.delivery_id);
    let mut deliveries: BTreeMap<DeliveryKey, BTreeMap<Offset, ErrorCode>> = BTreeMap::new();
    for receipt in &request.receipts {
        deliveries.entry(key(receipt)).or_default().insert(receipt.offset, STALE);
    }
    let mut pending = Vec::new();
    for (key, results) in deliveries.iter_mut() {
        pending.push(async move {
            let offsets: Vec<Offset> = results.keys().copied().collect();
            let outcomes = match acknowledge(broker, request, *key, &offsets).await {
                // One stale receipt has rejected them all.
                Err(STALE) if offsets.len() > 1 => {
                    let each = offsets.chunks(1).map(|it| acknowledge(broker, request, *key, it));
                    join_all(each).await
                }
                outcome => vec![outcome; offsets.len()],
            };
            for (result, outcome) in results.values_mut().zip(outcomes) {
                *result = outcome.err().unwrap_or(ErrorCode::NONE);
            }
        });
    }
    join_all(pending).await;
    let result = |it: &Receipt| deliveries.get(&key(it))?.get(&it.offset).copied();
    request.receipts.iter().filter_map(result).collect()
}

/// Acknowledges all of these ascending offsets, or none.
async fn acknowledge(
    broker: &Broker,
    request: &AcknowledgeReceiptsRequest,
    (topic_id, partition, delivery_id): DeliveryKey,
    offsets: &[Offset],
) -> Result<(), ErrorCode> {
    broker.replicas.leading(&topic_id, partition)?;
    let key = SharePartitionKey { group: request.group_id.clone(), topic_id, partition };
    // Locks end with their share partition.
    let live = broker.share.partitions.find(&key).ok_or(STALE)?;
    let stored = {
        let kind = std::slice::from_ref(&request.acknowledge_type);
        let runs = offsets.chunk_by(|one, next| one.plus(1) == *next);
        let ranges = runs.filter_map(|run| Some((*run.first()?, *run.last()?, kind)));
        let ranges = acknowledgements(ranges, true).map_err(|_| STALE)?;
        live.acknowledge(&receipt_holder(delivery_id, &request.principal), ranges)
    };
    stored.await.unwrap_or(Err(ErrorCode::NOT_LEADER_OR_FOLLOWER))
}
