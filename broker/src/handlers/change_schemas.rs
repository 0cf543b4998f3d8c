//! ChangeSchemas (24003), version 0: a change of the schema registry, for the leader of `_schemas`.
//! It needs ClusterAction, because the other broker has authorized the user, and audits the change.

use std::sync::Arc;

use milena_protocol::api::change_schemas::{ChangeSchemasRequest, ChangeSchemasResponse};
use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;

/// Executes the change. A broker without the registry's listener loads the schemas first.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: ChangeSchemasRequest,
) -> ChangeSchemasResponse {
    let rejected = |error_code| ChangeSchemasResponse { error_code, ..Default::default() };
    if !broker.allows(&context, AclOperation::ClusterAction, AclResource::Cluster) {
        return rejected(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    }
    match broker.started_registry().execute_forwarded(&request.change).await {
        Some(result) => ChangeSchemasResponse { error_code: ErrorCode::NONE, result },
        None => rejected(ErrorCode::INVALID_REQUEST),
    }
}
