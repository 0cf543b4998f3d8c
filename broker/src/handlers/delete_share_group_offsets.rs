//! DeleteShareGroupOffsets (92), version 0: deletes an empty share group's offsets for some topics,
//! so that it starts over with them (KIP-932).
//!
//! Topics that the client may not read are denied here; the other rules are in
//! `milena_coordinators::group::share`.

use std::sync::Arc;

use milena_coordinators::group::GroupRequest;
use milena_protocol::api::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic,
    DeleteShareGroupOffsetsResponse, DeleteShareGroupOffsetsResponseTopic,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Uuid;
use milena_runtime::request::RequestContext;
use milena_runtime::security::AclOperation;

use crate::broker::Broker;
use crate::request_steps::{client_change, groups, resolve};

pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let deleted = client_change::to_its_end(async move {
        let group = request.group_id.clone();
        let response = delete(&broker, &context, request).await;
        notify(&broker, &context, &group, &response);
        response
    });
    deleted.await.unwrap_or_else(|| rejected(ErrorCode::UNKNOWN_SERVER_ERROR))
}

/// Records in the audit log the topics whose offsets were deleted.
pub fn notify(
    broker: &Broker,
    context: &RequestContext,
    group: &str,
    response: &DeleteShareGroupOffsetsResponse,
) {
    for topic in response.responses.iter().filter(|topic| topic.error_code.is_none()) {
        let change = format!("offsets deleted of topic {}", topic.topic_name);
        broker.audit_group(context, group, &change);
    }
}

fn rejected(error_code: ErrorCode) -> DeleteShareGroupOffsetsResponse {
    DeleteShareGroupOffsetsResponse {
        error_code,
        error_message: error_code.text().map(Text::from_static),
        ..Default::default()
    }
}

async fn delete(
    broker: &Broker,
    context: &RequestContext,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let group = request.group_id.clone();
    let checked = groups::check_share_protocol(broker)
        .and_then(|()| groups::check(broker, context, AclOperation::Delete, &group));
    if let Err(code) = checked {
        return rejected(code);
    }
    let may_read = |topic: &DeleteShareGroupOffsetsRequestTopic| {
        resolve::check(broker, context, AclOperation::Read, &topic.topic_name).is_ok()
    };
    let (topics, denied): (Vec<_>, Vec<_>) = request.topics.into_iter().partition(may_read);
    let request =
        GroupRequest::DeleteShareOffsets(DeleteShareGroupOffsetsRequest { topics, ..request });
    let requested =
        groups::change_group(broker, context, &group, request, "offsets possibly deleted").await;
    let mut response: DeleteShareGroupOffsetsResponse = requested.unwrap_or_else(rejected);
    if response.error_code.is_none() {
        response.responses.extend(denied.into_iter().map(denied_topic));
    }
    response
}

fn denied_topic(
    topic: DeleteShareGroupOffsetsRequestTopic,
) -> DeleteShareGroupOffsetsResponseTopic {
    let error_code = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
    DeleteShareGroupOffsetsResponseTopic {
        topic_name: topic.topic_name,
        topic_id: Uuid::ZERO,
        error_code,
        error_message: error_code.text().map(Text::from_static),
    }
}
