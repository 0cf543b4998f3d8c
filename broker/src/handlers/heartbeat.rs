//! Heartbeat (12), versions 0–4: keeps a member in its classic group.
//!
//! `milena_coordinators::group` has the rules.

use std::sync::Arc;

use milena_coordinators::group::GroupRequest;
use milena_protocol::api::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use milena_runtime::request::RequestContext;
use milena_runtime::security::AclOperation;

use crate::broker::Broker;
use crate::request_steps::groups;

/// Records that the member is alive. The response may require it to rejoin.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: HeartbeatRequest,
) -> HeartbeatResponse {
    let group = request.group_id.clone();
    let request = GroupRequest::Heartbeat(request);
    let requested =
        groups::authorize_and_call(&broker, &context, AclOperation::Read, &group, request);
    requested
        .await
        .unwrap_or_else(|error_code| HeartbeatResponse { error_code, ..Default::default() })
}
