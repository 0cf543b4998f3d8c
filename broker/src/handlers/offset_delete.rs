//! OffsetDelete (47), version 0: deletes offsets of a group (KIP-496).
//!
//! Topics and partitions that do not exist, or may not be read, are rejected here individually; the
//! other rules are in `milena_coordinators::group`.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_cluster::request_limits::check_partitions;
use milena_coordinators::group::GroupRequest;
use milena_protocol::api::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestTopic, OffsetDeleteResponse,
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::PartitionIndex;
use milena_runtime::request::RequestContext;
use milena_runtime::security::AclOperation;
use milena_runtime::telemetry::names::TruncatedList;

use crate::broker::Broker;
use crate::request_steps::{client_change, groups, resolve};

/// Deletes offsets. Topics to which the group is subscribed keep theirs.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    let deleted = client_change::to_its_end(async move {
        let group = request.group_id.clone();
        let response = delete(&broker, &context, request).await;
        notify(&broker, &context, &group, &response);
        response
    });
    // There is no result only if the node is shutting down.
    deleted.await.unwrap_or_default()
}

/// Records the deleted offsets of a group in the audit log.
pub fn notify(
    broker: &Broker,
    context: &RequestContext,
    group: &str,
    response: &OffsetDeleteResponse,
) {
    for topic in &response.topics {
        let deleted = topic.partitions.iter().filter(|result| result.error_code.is_none());
        let deleted: Vec<PartitionIndex> = deleted.map(|result| result.partition_index).collect();
        if !deleted.is_empty() {
            let (topic, which) = (&topic.name, TruncatedList(deleted.iter()));
            let change = format!("offsets deleted of topic {topic}, partitions {which}");
            broker.audit_group(context, group, &change);
        }
    }
}

async fn delete(
    broker: &Broker,
    context: &RequestContext,
    request: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    let group = request.group_id.clone();
    if let Err(error_code) = groups::check(broker, context, AclOperation::Delete, &group) {
        return OffsetDeleteResponse { error_code, ..Default::default() };
    }
    let sizes = request.topics.iter().map(|topic| (topic.name.len(), topic.partitions.len()));
    if check_partitions(&group, sizes).is_err() {
        return OffsetDeleteResponse {
            error_code: ErrorCode::INVALID_REQUEST,
            ..Default::default()
        };
    }
    let (rejected, topics): (Vec<_>, Vec<_>) =
        request.topics.into_iter().map(|topic| admit(broker, context, topic)).unzip();
    let topics = topics.into_iter().filter(|topic| !topic.partitions.is_empty()).collect();
    let request = GroupRequest::DeleteOffsets(OffsetDeleteRequest { topics, ..request });
    // Even if no partition is left: the group may not exist.
    let requested =
        groups::change_group(broker, context, &group, request, "offsets possibly deleted");
    let response: Result<OffsetDeleteResponse, _> = requested.await;
    let mut response = response
        .unwrap_or_else(|error_code| OffsetDeleteResponse { error_code, ..Default::default() });
    if response.error_code.is_none() {
        join(&mut response.topics, rejected);
    }
    response
}

/// Splits a topic into its rejected partitions and the partitions for the coordinator.
fn admit(
    broker: &Broker,
    context: &RequestContext,
    topic: OffsetDeleteRequestTopic,
) -> (OffsetDeleteResponseTopic, OffsetDeleteRequestTopic) {
    let is_allowed = resolve::check(broker, context, AclOperation::Read, &topic.name).is_ok();
    let image = broker.metadata.image();
    let known = image.topic(&topic.name);
    let rejection = |index: PartitionIndex| {
        let exists = known.is_some_and(|topic| topic.partition(index).is_some());
        match (is_allowed, exists) {
            (false, _) => Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED),
            (true, false) => Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
            (true, true) => None,
        }
    };
    let mut rejected = Vec::new();
    let mut admitted = Vec::new();
    for partition in topic.partitions {
        let partition_index = partition.partition_index;
        match rejection(partition_index) {
            Some(error_code) => {
                rejected.push(OffsetDeleteResponsePartition { partition_index, error_code });
            }
            None => admitted.push(partition),
        }
    }
    (
        OffsetDeleteResponseTopic { name: topic.name.clone(), partitions: rejected },
        OffsetDeleteRequestTopic { name: topic.name, partitions: admitted },
    )
}

/// Merges the rejected partitions into the coordinator's response, by topic.
fn join(responded: &mut Vec<OffsetDeleteResponseTopic>, rejected: Vec<OffsetDeleteResponseTopic>) {
    let mut positions: BTreeMap<_, _> =
        responded.iter().map(|it| it.name.clone()).zip(0..).collect();
    for topic in rejected.into_iter().filter(|topic| !topic.partitions.is_empty()) {
        let position: usize = *positions.entry(topic.name.clone()).or_insert(responded.len());
        match responded.get_mut(position) {
            Some(known) => known.partitions.extend(topic.partitions),
            None => responded.push(topic),
        }
    }
}
