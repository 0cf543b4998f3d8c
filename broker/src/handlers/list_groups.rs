//! ListGroups (16), versions 0–5: lists the groups that this broker coordinates.
//!
//! Version 4 can filter by state, 5 by type. If a coordinator is unavailable, the response has its
//! error and the groups of the others.

use std::sync::Arc;

use milena_cluster::request_limits::MAX_FILTER_NAMES;
use milena_coordinators::group::{GroupRequest, Reply};
use milena_protocol::api::list_groups::{ListGroupsRequest, ListGroupsResponse};
use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;
use crate::coordinators::LoadedShards;

/// Lists the groups that the client may describe.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: ListGroupsRequest,
) -> ListGroupsResponse {
    if request.states_filter.len().max(request.types_filter.len()) > MAX_FILTER_NAMES {
        return ListGroupsResponse { error_code: ErrorCode::INVALID_REQUEST, ..Default::default() };
    }
    let LoadedShards { shards, missing: mut fault } = broker.coordinators.groups.all().await;
    let _turn = broker.coordinators.groups.listing_turn().await;
    let mut groups = Vec::new();
    for shard in shards {
        let (states, types) = (request.states_filter.clone(), request.types_filter.clone());
        match shard.call(GroupRequest::List { states, types }).await {
            Ok(Reply::List(listed)) => groups.extend(listed),
            Ok(_) => {}
            // The coordinator has just moved. Clients do not retry NOT_COORDINATOR here.
            Err(ErrorCode::NOT_COORDINATOR) => {
                fault = Some(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)
            }
            Err(code) => fault = Some(code),
        }
    }
    let requester = &context.peer.requester;
    let authorizer = &broker.security.authorizer;
    if !authorizer.sees(requester, AclOperation::Describe, AclResource::Cluster) {
        groups.retain(|group| {
            let resource = AclResource::Group(&group.group_id);
            authorizer.sees(requester, AclOperation::Describe, resource)
        });
    }
    let error_code = fault.unwrap_or(ErrorCode::NONE);
    ListGroupsResponse { groups, error_code, ..Default::default() }
}
