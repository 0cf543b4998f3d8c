//! OffsetFetch (9), versions 1–10: the offsets that groups have committed.
//!
//! Version 1 names topics; 2 can request all of them, 8 several groups; 10 has topics by id. A
//! partition without an offset has −1 and no error. Offsets of a deleted topic do not carry over to
//! a new topic with the same name. Topics that the client may not describe are denied if the
//! request names them, and omitted if it requests all.

use std::sync::Arc;

use milena_cluster::request_limits::check_partitions;
use milena_protocol::api::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse,
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex};
use milena_runtime::request::RequestContext;
use milena_runtime::request::duplicates::NamedOffsets;
use milena_runtime::security::AclOperation;

use crate::broker::Broker;
use crate::request_steps::groups;
use crate::request_steps::resolve::{self, TopicKey};

/// The first version with an error for the whole group. Older ones repeat it in each partition.
const FIRST_WITH_GROUP_ERROR: i16 = 2;
/// The first version that has topics by id.
const FIRST_BY_ID: i16 = 10;

/// Responds with the offsets of one group or, from version 8, of several.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    let is_stable = request.require_stable;
    if context.version >= 8 {
        let mut responses = Vec::with_capacity(request.groups.len());
        let mut named = NamedOffsets::default();
        for mut group in request.groups {
            if remove_repeats(&mut named, &mut group) {
                responses.push(fetch(&broker, &context, group, is_stable).await);
            }
        }
        return OffsetFetchResponse { groups: responses, ..Default::default() };
    }
    let topics = request.topics.map(|topics| {
        let named = topics.into_iter().map(|topic| OffsetFetchRequestTopics {
            name: topic.name,
            partition_indexes: topic.partition_indexes,
            ..Default::default()
        });
        named.collect()
    });
    let mut group =
        OffsetFetchRequestGroup { group_id: request.group_id, topics, ..Default::default() };
    remove_repeats(&mut NamedOffsets::default(), &mut group);
    let group = fetch(&broker, &context, group, is_stable).await;
    OffsetFetchResponse {
        topics: group.topics.into_iter().map(as_before_version_8).collect(),
        error_code: group.error_code,
        ..Default::default()
    }
}

async fn fetch(
    broker: &Broker,
    context: &RequestContext,
    mut requested: OffsetFetchRequestGroup,
    is_stable: bool,
) -> OffsetFetchResponseGroup {
    let by_id = context.version >= FIRST_BY_ID;
    let group_id = requested.group_id.clone();
    let has_group_error = context.version >= FIRST_WITH_GROUP_ERROR;
    let named = requested.topics.as_ref().filter(|_| !has_group_error).cloned().unwrap_or_default();
    let fail = |group_id, error_code| {
        let topics = named.iter().map(|topic| rejected(topic, error_code)).collect();
        OffsetFetchResponseGroup { group_id, topics, error_code }
    };
    if let Err(code) = groups::check(broker, context, AclOperation::Describe, &group_id) {
        return fail(group_id, code);
    }
    let sizes =
        requested.topics.iter().flatten().map(|it| (it.name.len(), it.partition_indexes.len()));
    if check_partitions(&group_id, sizes).is_err() {
        return fail(group_id, ErrorCode::INVALID_REQUEST);
    }
    let asks_for_all = requested.topics.is_none();
    let mut unknown = Vec::new();
    if let Some(topics) = &mut requested.topics {
        topics.retain_mut(|topic| {
            let key = TopicKey::new(by_id, &topic.name, topic.topic_id);
            match resolve::topic(broker, context, AclOperation::Describe, key) {
                Ok(found) => {
                    topic.name = found.name;
                    topic.topic_id = found.id;
                    true
                }
                // The coordinator may still have offsets under the name of a deleted topic.
                Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => true,
                Err(code) => {
                    unknown.push(rejected(topic, code));
                    false
                }
            }
        });
    }
    match broker.coordinators.positions.fetch(requested, is_stable).await {
        Ok(mut group) => {
            if asks_for_all {
                group.topics.retain(|topic| resolve::is_visible(broker, context, &topic.name));
            }
            if by_id {
                add_ids(broker, &mut group);
            }
            group.topics.extend(unknown);
            group
        }
        Err(code) => fail(group_id, code),
    }
}

/// Sets the ids of topics. Deleted topics have none, and are left out.
fn add_ids(broker: &Broker, group: &mut OffsetFetchResponseGroup) {
    let image = broker.metadata.image();
    group.topics.retain_mut(|topic| match image.topic(&topic.name) {
        Some(found) => {
            topic.topic_id = found.id();
            true
        }
        None => false,
    });
}

fn rejected(topic: &OffsetFetchRequestTopics, error_code: ErrorCode) -> OffsetFetchResponseTopics {
    let rejected = |index: &PartitionIndex| OffsetFetchResponsePartitions {
        partition_index: *index,
        committed_offset: Offset::NONE,
        committed_leader_epoch: LeaderEpoch::NONE,
        metadata: Some(Default::default()),
        error_code,
    };
    OffsetFetchResponseTopics {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic.partition_indexes.iter().map(rejected).collect(),
    }
}

fn as_before_version_8(topic: OffsetFetchResponseTopics) -> OffsetFetchResponseTopic {
    let before = |partition: OffsetFetchResponsePartitions| OffsetFetchResponsePartition {
        partition_index: partition.partition_index,
        committed_offset: partition.committed_offset,
        committed_leader_epoch: partition.committed_leader_epoch,
        metadata: partition.metadata,
        error_code: partition.error_code,
    };
    OffsetFetchResponseTopic {
        name: topic.name,
        partitions: topic.partitions.into_iter().map(before).collect(),
    }
}

/// Removes the partitions that the request has already named. Returns false if the entry repeats a
/// request for all of its group's offsets.
fn remove_repeats(named: &mut NamedOffsets, group: &mut OffsetFetchRequestGroup) -> bool {
    let Some(topics) = &mut group.topics else { return named.add_whole_group(&group.group_id) };
    let named = named.of_group(&group.group_id);
    for topic in topics {
        named.retain_new(&topic.name, topic.topic_id, &mut topic.partition_indexes);
    }
    true
}
