//! JoinGroup (11), versions 0–9: adds a member to a classic group.
//!
//! `milena_coordinators::group` has the rules.

use std::sync::Arc;

use milena_coordinators::group::GroupRequest;
use milena_protocol::api::join_group::{JoinGroupRequest, JoinGroupResponse};
use milena_runtime::request::RequestContext;

use crate::broker::Broker;
use crate::request_steps::groups;

/// The first version in which the protocol's name may be null. In older ones it is then empty.
const FIRST_WITH_NULL_PROTOCOL: i16 = 7;

/// Responds when the group's next generation starts.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: JoinGroupRequest,
) -> JoinGroupResponse {
    let group = request.group_id.clone();
    let member_id = request.member_id.clone();
    let request = GroupRequest::Join(groups::caller(&context), request);
    let requested = groups::request_while_allowed(&broker, &context, &group, request);
    let response: Result<JoinGroupResponse, _> = requested.await;
    let mut response = response.unwrap_or_else(|error_code| JoinGroupResponse {
        error_code,
        member_id,
        ..Default::default()
    });
    if context.version < FIRST_WITH_NULL_PROTOCOL {
        response.protocol_name.get_or_insert_default();
    }
    response
}
