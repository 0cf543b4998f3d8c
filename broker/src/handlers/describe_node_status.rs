//! DescribeNodeStatus (24000), version 0: this broker's reports about itself.

use std::sync::Arc;

use milena_admin::status::StatusKind;
use milena_protocol::api::describe_node_status::{
    DescribeNodeStatusRequest, DescribeNodeStatusResponse,
};
use milena_protocol::error_code::ErrorCode;

use crate::backup::flush_report;
use crate::broker::Broker;
use crate::request::RequestContext;
use crate::security::{AclOperation, AclResource};
use crate::status::{reports, visibility};

/// Returns a report, without the names that the client may not describe.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: DescribeNodeStatusRequest,
) -> DescribeNodeStatusResponse {
    let rejected = |error_code| DescribeNodeStatusResponse { error_code, ..Default::default() };
    // A flush causes requests to the object store.
    let is_flush = request.kind == StatusKind::TierFlush as i8;
    let operation = if is_flush { AclOperation::Alter } else { AclOperation::Describe };
    if !broker.security.authorizer.allows(context.origin(), operation, AclResource::Cluster) {
        return rejected(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    }
    let Some(kind) = StatusKind::from_number(request.kind) else {
        return rejected(ErrorCode::UNSUPPORTED_VERSION);
    };
    let report = if is_flush {
        let topic = Some(request.name.as_str()).filter(|name| !name.is_empty());
        flush_report(&broker, topic).await.and_then(|report| serde_json::to_string(&report).ok())
    } else {
        reports::report(&broker, kind, &request.name).await
    };
    let mut view = broker.visibility(&context.peer.requester);
    let report = report.and_then(|json| visibility::filter(&mut view, kind, &request.name, json));
    DescribeNodeStatusResponse { report: report.unwrap_or_default().into(), ..Default::default() }
}
