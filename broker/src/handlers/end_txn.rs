//! EndTxn (26), versions 0–5: a producer commits or aborts its transaction.
//!
//! `milena_coordinators::transaction` has the rules.

use std::sync::Arc;

use milena_coordinators::transaction::{ProducerRequest, TransactionResponse};
use milena_protocol::api::end_txn::{EndTxnRequest, EndTxnResponse};
use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;
use crate::request_steps::transactions;

/// Responds once the decision is committed. The markers are written afterwards.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: EndTxnRequest,
) -> EndTxnResponse {
    let fault = |error_code| EndTxnResponse { error_code, ..Default::default() };
    let id = request.transactional_id.clone();
    let resource = AclResource::TransactionalId(&id);
    if !broker.allows(&context, AclOperation::Write, resource) {
        return fault(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
    }
    let operation = ProducerRequest::EndTransaction(request);
    match transactions::call_coordinator(&broker, &id, &context, operation).await {
        Ok(TransactionResponse::EndTransaction(response)) => response,
        Ok(other) => unreachable!("unexpected coordinator response: {other:?}"),
        Err(code) => fault(code),
    }
}
