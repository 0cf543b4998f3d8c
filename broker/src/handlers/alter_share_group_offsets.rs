//! AlterShareGroupOffsets (91), version 0: sets the start offsets of an empty share group
//! (KIP-932).
//!
//! Topics that the client may not read are denied here; the other rules are in
//! `milena_coordinators::group::share`.

use std::sync::Arc;

use milena_cluster::request_limits::{MAX_FINISHED_BYTES, check_partitions};
use milena_coordinators::group::GroupRequest;
use milena_protocol::api::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestTopic,
    AlterShareGroupOffsetsResponse, AlterShareGroupOffsetsResponsePartition,
    AlterShareGroupOffsetsResponseTopic,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};
use milena_runtime::telemetry::names::TruncatedList;

use crate::broker::Broker;
use crate::request_steps::{client_change, groups, resolve};

/// Sets the offsets, and responds once the partitions' states reflect them.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let altered = client_change::to_its_end(async move {
        let group = request.group_id.clone();
        let response = alter(&broker, &context, request).await;
        notify(&broker, &context, &group, &response);
        response
    });
    altered.await.unwrap_or_else(|| rejected(ErrorCode::UNKNOWN_SERVER_ERROR))
}

/// Records the altered offsets of a group in the audit log.
pub fn notify(
    broker: &Broker,
    context: &RequestContext,
    group: &str,
    response: &AlterShareGroupOffsetsResponse,
) {
    for topic in &response.responses {
        let altered = topic.partitions.iter().filter(|result| result.error_code.is_none());
        let altered: Vec<PartitionIndex> = altered.map(|result| result.partition_index).collect();
        if !altered.is_empty() {
            let (topic, which) = (&topic.topic_name, TruncatedList(altered.iter()));
            let change = format!("offsets set of topic {topic}, partitions {which}");
            broker.audit_group(context, group, &change);
        }
    }
}

fn rejected(error_code: ErrorCode) -> AlterShareGroupOffsetsResponse {
    AlterShareGroupOffsetsResponse {
        error_code,
        error_message: error_code.text().map(Text::from_static),
        ..Default::default()
    }
}

async fn alter(
    broker: &Broker,
    context: &RequestContext,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let group = request.group_id.clone();
    let checked = groups::check_share_protocol(broker)
        .and_then(|()| groups::check(broker, context, AclOperation::Read, &group));
    if let Err(code) = checked {
        return rejected(code);
    }
    let sizes = request.topics.iter().map(|it| (it.topic_name.len(), it.partitions.len()));
    if let Err(message) = check_partitions(&group, sizes).and(check_finished_size(&request)) {
        let error_message = Some(message.into());
        return AlterShareGroupOffsetsResponse {
            error_message,
            ..rejected(ErrorCode::INVALID_REQUEST)
        };
    }
    if !may_set_finished(broker, context, &request) {
        return rejected(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    }
    let may_read = |topic: &AlterShareGroupOffsetsRequestTopic| {
        resolve::check(broker, context, AclOperation::Read, &topic.topic_name).is_ok()
    };
    let (topics, denied): (Vec<_>, Vec<_>) = request.topics.into_iter().partition(may_read);
    let topic_ids =
        topics.iter().filter_map(|it| Some(broker.metadata.image().topic(&it.topic_name)?.id()));
    if let Err(code) = broker.mirrors.claim_group(&context.client_id, &group, topic_ids).await {
        return rejected(code);
    }
    let request =
        GroupRequest::AlterShareOffsets(AlterShareGroupOffsetsRequest { topics, ..request });
    let requested =
        groups::change_group(broker, context, &group, request, "offsets possibly reset").await;
    let mut response: AlterShareGroupOffsetsResponse = requested.unwrap_or_else(rejected);
    if response.error_code.is_none() {
        response.responses.extend(denied.into_iter().map(denied_topic));
    }
    response
}

fn finished_bytes(topic: &AlterShareGroupOffsetsRequestTopic) -> usize {
    topic.partitions.iter().map(|it| it.finished_ranges.len()).sum()
}

fn check_finished_size(request: &AlterShareGroupOffsetsRequest) -> Result<(), String> {
    match request.topics.iter().map(finished_bytes).sum::<usize>() {
        ..=MAX_FINISHED_BYTES => Ok(()),
        bytes => Err(format!(
            "The ranges of finished jobs have {bytes} bytes, and the limit is {MAX_FINISHED_BYTES}."
        )),
    }
}

/// Finished ranges take memory in the coordinators, so they need the permission of a restore.
fn may_set_finished(
    broker: &Broker,
    context: &RequestContext,
    request: &AlterShareGroupOffsetsRequest,
) -> bool {
    let may_undo = |topic: &AlterShareGroupOffsetsRequestTopic| {
        let ownership = broker.security.authorizer.ownership(&context.peer.requester);
        ownership.may_undo(&broker.metadata.image(), &topic.topic_name)
    };
    request.topics.iter().filter(|it| finished_bytes(it) > 0).all(may_undo)
        || broker.allows(context, AclOperation::Alter, AclResource::Cluster)
}

fn denied_topic(topic: AlterShareGroupOffsetsRequestTopic) -> AlterShareGroupOffsetsResponseTopic {
    let code = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
    let partitions =
        topic.partitions.iter().map(|requested| AlterShareGroupOffsetsResponsePartition {
            partition_index: requested.partition_index,
            error_code: code,
            error_message: code.text().map(Text::from_static),
        });
    AlterShareGroupOffsetsResponseTopic {
        partitions: partitions.collect(),
        topic_name: topic.topic_name,
        topic_id: Uuid::ZERO,
    }
}
