//! DescribeGroups (15), versions 0–6: the states and members of classic groups.
//!
//! A group that does not exist is `Dead`, and from version 6 on it also has an error (KIP-1043).

use std::sync::Arc;

use milena_coordinators::group::GroupRequest;
use milena_protocol::api::describe_groups::{
    DescribeGroupsGroup, DescribeGroupsRequest, DescribeGroupsResponse,
};
use milena_runtime::request::{RequestContext, duplicates};
use milena_runtime::security::AclOperation;

use crate::broker::Broker;
use crate::request_steps::groups;

/// Describes groups, each by its own coordinator.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    let mut groups = Vec::with_capacity(request.groups.len());
    for group in duplicates::distinct(request.groups) {
        let requested = GroupRequest::Describe(groups::caller(&context), group.clone());
        let operation = AclOperation::Describe;
        let described =
            groups::authorize_and_call(&broker, &context, operation, &group, requested).await;
        let mut described = described.unwrap_or_else(|error_code| DescribeGroupsGroup {
            error_code,
            group_id: group,
            ..Default::default()
        });
        if request.include_authorized_operations && described.error_code.is_none() {
            described.authorized_operations = broker
                .security
                .authorizer
                .group_operations(&context.peer.requester, &described.group_id);
        }
        groups.push(described);
    }
    DescribeGroupsResponse { groups, ..Default::default() }
}
