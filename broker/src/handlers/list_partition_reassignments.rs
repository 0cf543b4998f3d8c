//! ListPartitionReassignments (46), version 0: lists the partition reassignments in progress
//! (KIP-455), and on request what they wait for.

use std::sync::Arc;

use milena_cluster::controller::ControllerDecision;
use milena_cluster::wire::list_reassignments;
use milena_protocol::api::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;
use crate::controller::DecisionContext;

pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let fault =
        |error_code| ListPartitionReassignmentsResponse { error_code, ..Default::default() };
    if !broker.allows(&context, AclOperation::Describe, AclResource::Cluster) {
        return fault(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    }
    let list = move |DecisionContext { controller, sessions, .. }: DecisionContext<'_>| {
        ControllerDecision {
            records: Vec::new(),
            response: list_reassignments(controller, sessions, &request),
        }
    };
    broker.controllers.local.call_with(list).await.unwrap_or_else(fault)
}
