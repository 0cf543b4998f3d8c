//! SyncGroup (14), versions 0–5: gives a member of a classic group its assignment.
//!
//! `milena_coordinators::group` has the rules.

use std::sync::Arc;

use milena_coordinators::group::GroupRequest;
use milena_protocol::api::sync_group::{SyncGroupRequest, SyncGroupResponse};
use milena_runtime::request::RequestContext;

use crate::broker::Broker;
use crate::request_steps::groups;

/// Responds once the group's leader has sent the assignments.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: SyncGroupRequest,
) -> SyncGroupResponse {
    let group = request.group_id.clone();
    let request = GroupRequest::Sync(groups::caller(&context), request);
    let requested = groups::request_while_allowed(&broker, &context, &group, request);
    requested
        .await
        .unwrap_or_else(|error_code| SyncGroupResponse { error_code, ..Default::default() })
}
