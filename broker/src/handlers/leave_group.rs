//! LeaveGroup (13), versions 0–5: removes members from a classic group.
//!
//! `milena_coordinators::group` has the rules.

use std::sync::Arc;

use milena_coordinators::group::GroupRequest;
use milena_protocol::api::leave_group::{LeaveGroupMember, LeaveGroupRequest, LeaveGroupResponse};
use milena_runtime::request::RequestContext;
use milena_runtime::security::AclOperation;

use crate::broker::Broker;
use crate::request_steps::groups;

/// The first version with a list of members. Older ones name one member, whose error is that of the
/// whole request.
const FIRST_WITH_LIST: i16 = 3;

/// Removes the members. The others get new assignments.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    mut request: LeaveGroupRequest,
) -> LeaveGroupResponse {
    let group = request.group_id.clone();
    if context.version < FIRST_WITH_LIST {
        let member_id = std::mem::take(&mut request.member_id);
        request.members = vec![LeaveGroupMember { member_id, ..Default::default() }];
    }
    let request = GroupRequest::Leave(request);
    let requested =
        groups::authorize_and_call(&broker, &context, AclOperation::Read, &group, request).await;
    let mut response: LeaveGroupResponse = requested
        .unwrap_or_else(|error_code| LeaveGroupResponse { error_code, ..Default::default() });
    if context.version < FIRST_WITH_LIST
        && let Some(only) = response.members.pop()
    {
        response.error_code = only.error_code;
    }
    response
}
