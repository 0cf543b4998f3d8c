//! DescribeTransactions (65), version 0: the transactions of transactional ids (KIP-664).

use std::sync::Arc;

use milena_coordinators::transaction::{TransactionRequest, TransactionResponse};
use milena_protocol::api::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, DescribeTransactionsTransaction,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::{RequestContext, duplicates};
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;
use crate::request_steps::resolve;

/// Describes each transactional id, without the topics that the client may not describe.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let mut transaction_states = Vec::with_capacity(request.transactional_ids.len());
    for id in duplicates::distinct(request.transactional_ids) {
        let resource = AclResource::TransactionalId(&id);
        let described = if broker.allows(&context, AclOperation::Describe, resource) {
            describe(&broker, &id).await
        } else {
            Err(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
        };
        let mut described =
            described.unwrap_or_else(|error_code| DescribeTransactionsTransaction {
                error_code,
                transactional_id: id,
                ..Default::default()
            });
        described.topics.retain(|topic| resolve::is_visible(&broker, &context, &topic.topic));
        transaction_states.push(described);
    }
    DescribeTransactionsResponse { transaction_states, ..Default::default() }
}

async fn describe(
    broker: &Broker,
    id: &Text,
) -> Result<DescribeTransactionsTransaction, ErrorCode> {
    let coordinator = broker.coordinators.transactions.of_key(id).await?;
    match coordinator.call(TransactionRequest::Describe(id.clone())).await? {
        TransactionResponse::Describe(described) => Ok(described),
        other => unreachable!("unexpected coordinator response: {other:?}"),
    }
}
