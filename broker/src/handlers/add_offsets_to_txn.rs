//! AddOffsetsToTxn (25), versions 0–4: adds a group's offsets to a transaction.
//!
//! Clients with `transaction.version` 2 do not send it: TxnOffsetCommit adds the offsets.

use std::sync::Arc;

use milena_cluster::coordinator::partition_for;
use milena_coordinators::transaction::{ProducerRequest, TransactionResponse};
use milena_protocol::api::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;
use crate::request_steps::transactions;

/// Adds the partition of `__consumer_offsets` to which the group belongs.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    add(&broker, &context, request)
        .await
        .unwrap_or_else(|error_code| AddOffsetsToTxnResponse { error_code, ..Default::default() })
}

async fn add(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: AddOffsetsToTxnRequest,
) -> Result<AddOffsetsToTxnResponse, ErrorCode> {
    let id = request.transactional_id.clone();

    if !broker.allows(context, AclOperation::Write, AclResource::TransactionalId(&id)) {
        return Err(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
    }
    if !broker.allows(context, AclOperation::Read, AclResource::Group(&request.group_id)) {
        return Err(ErrorCode::GROUP_AUTHORIZATION_FAILED);
    }
    let count = broker.coordinators.groups.ensure_topic().await?;
    let offsets_partition = partition_for(&request.group_id, count);
    let operation = ProducerRequest::AddOffsets { request, offsets_partition };
    match transactions::call_coordinator(broker, &id, context, operation).await? {
        TransactionResponse::AddOffsets(response) => Ok(response),
        other => unreachable!("unexpected coordinator response: {other:?}"),
    }
}
