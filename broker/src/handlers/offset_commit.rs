//! OffsetCommit (8), versions 2–10: stores the offsets up to which a group has consumed.
//!
//! Topics are given by name up to version 9, and by id from 10. Partitions that do not exist, or
//! that the client may not read, are rejected here; the coordinator handles the others.

use std::sync::Arc;

use milena_cluster::request_limits::check_partitions;
use milena_coordinators::group::{GroupRequest, GroupRequestContext, OffsetCommitResults};
use milena_protocol::api::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestTopic, OffsetCommitResponse,
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Uuid};
use milena_protocol::partition::TopicIdPartition;
use milena_reports::format::counts::counted;
use milena_runtime::request::RequestContext;
use milena_runtime::security::AclOperation;

use crate::broker::Broker;
use crate::request_steps::resolve::{self, TopicKey};
use crate::request_steps::{client_change, groups};

/// The first version that has topics by id.
const FIRST_BY_ID: i16 = 10;

pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    if !request.is_reset {
        return commit(&broker, &context, request).await;
    }
    let reset = client_change::to_its_end(async move {
        let group = request.group_id.clone();
        let response = commit(&broker, &context, request).await;
        notify(&broker, &context, &group, &response);
        response
    });
    // There is no result only if the node is shutting down.
    reset.await.unwrap_or_default()
}

/// Records the offsets that an administrator has reset in the audit log.
pub fn notify(
    broker: &Broker,
    context: &RequestContext,
    group: &str,
    response: &OffsetCommitResponse,
) {
    for topic in &response.topics {
        let count = topic.partitions.iter().filter(|it| it.error_code.is_none()).count();
        if count > 0 {
            let name = topic_name(broker, &topic.name, topic.topic_id);
            let topic = name.unwrap_or_else(|| topic.topic_id.to_string().into());
            let partitions = counted(count, "partition");
            broker.audit_group(
                context,
                group,
                &format!("offsets of {topic} reset in {partitions}"),
            );
        }
    }
}

/// The name of a topic that a message has by name or by id. `None` if this node lacks the id.
pub fn topic_name(broker: &Broker, name: &Text, id: Uuid) -> Option<Text> {
    match id {
        Uuid::ZERO => Some(name.clone()),
        _ => broker.metadata.image().topic_by_id(id).map(|topic| topic.name().clone()),
    }
}

async fn commit(
    broker: &Broker,
    context: &RequestContext,
    request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    let (group, is_reset) = (request.group_id.clone(), request.is_reset);
    if let Err(code) = groups::check(broker, context, AclOperation::Read, &group) {
        return rejected(request, code);
    }
    let mut topics = Vec::with_capacity(request.topics.len());
    let mut known = Vec::new();
    for (topic_at, topic) in request.topics.iter().enumerate() {
        let (response, admitted) = admit(broker, context, topic);
        topics.push(response);
        known.extend(admitted.map(|admitted| (topic_at, admitted)));
    }
    // Each record repeats the group's id and the topic's name.
    let sizes = known.iter().map(|(_, topic)| (topic.name.len(), topic.partitions.len()));
    if check_partitions(&group, sizes).is_err() {
        return rejected(request, ErrorCode::INVALID_COMMIT_OFFSET_SIZE);
    }
    if !known.is_empty() {
        let sent = known.iter().map(|(_, topic)| topic.clone()).collect();
        let request = OffsetCommitRequest { topics: sent, ..request };
        let (mut unverified, mut all) = (Vec::new(), Vec::new());
        for topic in &request.topics {
            let bare =
                topic.partitions.iter().filter(|it| it.committed_leader_epoch == LeaderEpoch::NONE);
            let key = |index| TopicIdPartition::new(topic.topic_id, index);
            all.extend(topic.partitions.iter().map(|it| key(it.partition_index)));
            unverified.extend(bare.map(|it| (key(it.partition_index), it.committed_offset)));
        }
        let ends = &broker.coordinators.positions.ends;
        let (log_ends, log_starts) =
            tokio::join!(ends.for_commit(unverified), ends.log_starts(all));
        let caller = GroupRequestContext { log_ends, log_starts, ..groups::caller(context) };
        let request = GroupRequest::Commit(caller, request);
        // Last, so that a client's commit cannot overtake a link's after that has passed.
        let topic_ids = known.iter().map(|(_, topic)| topic.topic_id);
        let claimed = broker.mirrors.claim_group(&context.client_id, &group, topic_ids).await;
        let requested: Result<OffsetCommitResults, _> = match claimed {
            Ok(()) if is_reset => {
                groups::change_group(broker, context, &group, request, "offsets possibly reset")
                    .await
            }
            Ok(()) => groups::call_for_client(broker, context, &group, request).await,
            Err(code) => Err(code),
        };
        for (index, (topic_at, sent)) in known.iter().enumerate() {
            let Some(response) = topics.get_mut(*topic_at) else { continue };
            let codes = requested.as_ref().map(|topics| topics.get(index));
            for (at, partition) in sent.partitions.iter().enumerate() {
                let error_code = match codes {
                    Ok(codes) => codes
                        .and_then(|(_, codes)| codes.get(at))
                        .map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |(_, code)| *code),
                    Err(code) => *code,
                };
                let partition_index = partition.partition_index;
                response
                    .partitions
                    .push(OffsetCommitResponsePartition { partition_index, error_code });
            }
        }
    }
    OffsetCommitResponse { topics, ..Default::default() }
}

/// Builds a response that rejects every partition.
fn rejected(request: OffsetCommitRequest, error_code: ErrorCode) -> OffsetCommitResponse {
    let rejected = |topic: OffsetCommitRequestTopic| OffsetCommitResponseTopic {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .iter()
            .map(|partition| OffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code,
            })
            .collect(),
    };
    let topics = request.topics.into_iter().map(rejected).collect();
    OffsetCommitResponse { topics, ..Default::default() }
}

/// Splits a topic into the response for its rejected partitions and the partitions for the
/// coordinator.
fn admit(
    broker: &Broker,
    context: &RequestContext,
    topic: &OffsetCommitRequestTopic,
) -> (OffsetCommitResponseTopic, Option<OffsetCommitRequestTopic>) {
    let mut response = OffsetCommitResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: Vec::with_capacity(topic.partitions.len()),
    };
    let key = TopicKey::new(context.version >= FIRST_BY_ID, &topic.name, topic.topic_id);
    let found = resolve::topic(broker, context, AclOperation::Read, key);
    let image = broker.metadata.image();
    let known = found.as_ref().ok().and_then(|found| image.topic_by_id(found.id));
    let mut admitted = Vec::with_capacity(known.map_or(0, |_| topic.partitions.len()));
    for partition in &topic.partitions {
        let partition_index = partition.partition_index;
        let rejection = match &found {
            Ok(_) if known.is_some_and(|it| it.partition(partition_index).is_some()) => None,
            Ok(_) => Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
            Err(code) => Some(*code),
        };
        match rejection {
            None => admitted.push(partition.clone()),
            Some(error_code) => response
                .partitions
                .push(OffsetCommitResponsePartition { partition_index, error_code }),
        }
    }
    let admitted = found.ok().filter(|_| !admitted.is_empty()).map(|found| {
        OffsetCommitRequestTopic { name: found.name, topic_id: found.id, partitions: admitted }
    });
    (response, admitted)
}
