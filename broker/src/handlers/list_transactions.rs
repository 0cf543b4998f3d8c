//! ListTransactions (66), versions 0–2: lists the transactions that this broker coordinates
//! (KIP-664).
//!
//! Version 1 can filter by duration, 2 by a regular expression. If a coordinator is unavailable,
//! the response has its error and the transactions of the others.

use std::sync::Arc;

use milena_cluster::request_limits::MAX_FILTER_NAMES;
use milena_coordinators::transaction::{
    TransactionIdFilter, TransactionRequest, TransactionResponse, empty_list_response,
};
use milena_protocol::api::list_transactions::{ListTransactionsRequest, ListTransactionsResponse};
use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};
use milena_runtime::system::blocking::run_blocking_in_place;

use crate::broker::Broker;
use crate::coordinators::LoadedShards;

/// Lists the transactions that the client may describe.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    mut request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let fault = |error_code| ListTransactionsResponse { error_code, ..Default::default() };
    if request.state_filters.len() > MAX_FILTER_NAMES {
        return fault(ErrorCode::INVALID_REQUEST);
    }
    let filter = TransactionIdFilter::take_from(&mut request);
    let mut all = empty_list_response(&request);
    let LoadedShards { shards, missing } = broker.coordinators.transactions.all().await;
    let _turn = broker.coordinators.transactions.listing_turn().await;
    all.error_code = missing.unwrap_or(ErrorCode::NONE);
    for shard in shards {
        match shard.call(TransactionRequest::List(request.clone())).await {
            Ok(TransactionResponse::List(listed)) => {
                all.transaction_states.extend(listed.transaction_states)
            }
            Ok(_) => {}
            // The coordinator has just moved. Clients do not retry NOT_COORDINATOR here.
            Err(ErrorCode::NOT_COORDINATOR) => {
                all.error_code = ErrorCode::COORDINATOR_LOAD_IN_PROGRESS;
            }
            Err(code) => all.error_code = code,
        }
    }
    all.transaction_states.retain(|listed| {
        let resource = AclResource::TransactionalId(&listed.transactional_id);
        broker.security.authorizer.sees(&context.peer.requester, AclOperation::Describe, resource)
    });
    let listed = std::mem::take(&mut all.transaction_states);
    match run_blocking_in_place(|| filter.apply(listed)) {
        Ok(transaction_states) => ListTransactionsResponse { transaction_states, ..all },
        Err(code) => fault(code),
    }
}
