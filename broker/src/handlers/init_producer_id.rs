//! InitProducerId (22), versions 0–5: gives a producer its id and epoch.
//!
//! Ids come from blocks that the controller allocates (KIP-730). With a transactional id, its
//! coordinator responds and fences the previous producer. Without one, a client needs write
//! permission on at least one topic.

use std::sync::Arc;

use milena_coordinators::transaction::{ProducerRequest, TransactionResponse};
use milena_protocol::api::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{ProducerEpoch, ProducerId};
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;
use crate::request_steps::transactions;
use crate::services::backup::is_send_back_blocked;

pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    let fault = |error_code| InitProducerIdResponse {
        error_code,
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch::NONE,
        ..Default::default()
    };
    let requester = &context.peer.requester;
    if let Some(id) = request.transactional_id.clone() {
        let resource = AclResource::TransactionalId(&id);
        if !broker.allows(&context, AclOperation::Write, resource) {
            return fault(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
        }
        if is_send_back_blocked(&broker.metadata.image(), &id) {
            return fault(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
        }
        let operation = ProducerRequest::InitProducerId(request);
        return match transactions::call_coordinator(&broker, &id, &context, operation).await {
            Ok(TransactionResponse::InitProducerId(response)) => response,
            Ok(other) => unreachable!("unexpected coordinator response: {other:?}"),
            Err(code) => fault(code),
        };
    }
    let (operation, resource) = (AclOperation::IdempotentWrite, AclResource::Cluster);
    let may_write = broker.security.authorizer.allows_write_to_some_topic(requester)
        || broker.allows(&context, operation, resource);
    if !may_write {
        return fault(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    }
    match broker.coordinators.producer_ids.next(&broker.metadata, &broker.controllers.active).await
    {
        Ok(producer_id) => InitProducerIdResponse {
            producer_id,
            producer_epoch: ProducerEpoch(0),
            ..Default::default()
        },
        Err(error_code) => fault(error_code),
    }
}
