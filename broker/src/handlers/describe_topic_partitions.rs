//! DescribeTopicPartitions (75), version 0: topics, page by page (KIP-966).
//!
//! Topics are sorted by name. The request and `max.request.partition.size.limit` both limit the
//! partitions of a page; its cursor is where the next page begins.

use std::collections::BTreeSet;
use std::sync::Arc;

use milena_cluster::configs::broker_keys;
use milena_cluster::controller::missing_directory::is_directory_offline;
use milena_cluster::controller::topics::is_valid_name;
use milena_cluster::metadata::image::{MetadataImage, TopicImage};
use milena_protocol::api::describe_topic_partitions::{
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
    DescribeTopicPartitionsResponseCursor, DescribeTopicPartitionsResponsePartition,
    DescribeTopicPartitionsResponseTopic,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex};
use milena_runtime::request::RequestContext;
use milena_runtime::security::AclOperation;

use crate::broker::Broker;
use crate::request_steps::resolve;

/// Responds with one page.
pub async fn handle(
    broker: Arc<Broker>,
    context: RequestContext,
    request: DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let image = broker.metadata.image_owned();
    let limit = broker
        .config
        .get(broker_keys::MAX_REQUEST_PARTITION_SIZE_LIMIT)
        .min(request.response_partition_limit);
    let mut left = usize::try_from(limit).unwrap_or(0).max(1);
    let all = request.topics.is_empty();
    let names: BTreeSet<Text> = if all {
        image.topics().map(|topic| topic.name().clone()).collect()
    } else {
        request.topics.into_iter().map(|topic| topic.name).collect()
    };
    let (from_topic, from_partition) = match &request.cursor {
        Some(cursor) => (cursor.topic_name.clone(), cursor.partition_index),
        None => (Text::default(), PartitionIndex(0)),
    };
    // A cursor must point to one of the requested topics.
    let is_foreign = request.cursor.is_some() && !all && !names.contains(&from_topic);
    if is_foreign || from_partition < PartitionIndex(0) {
        let rejected = |name| fault(name, ErrorCode::INVALID_REQUEST, i32::MIN);
        return DescribeTopicPartitionsResponse {
            topics: names.iter().map(rejected).collect(),
            ..Default::default()
        };
    }
    let mut response = DescribeTopicPartitionsResponse::default();
    for name in names.range(from_topic.clone()..) {
        let first = if *name == from_topic { from_partition } else { PartitionIndex(0) };
        let allowed = if all {
            resolve::is_visible(&broker, &context, name)
        } else {
            resolve::check(&broker, &context, AclOperation::Describe, name).is_ok()
        };
        if !allowed && all {
            continue;
        }
        if left == 0 {
            response.next_cursor = Some(cursor(name, first));
            break;
        }
        if !allowed {
            response.topics.push(fault(name, ErrorCode::TOPIC_AUTHORIZATION_FAILED, i32::MIN));
            continue;
        }
        let Some(topic) = image.topic(name) else {
            let code = if is_valid_name(name) {
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            } else {
                ErrorCode::INVALID_TOPIC_EXCEPTION
            };
            let operations =
                broker.security.authorizer.topic_operations(&context.peer.requester, name);
            response.topics.push(fault(name, code, operations));
            continue;
        };
        let page = describe(&broker, &context, &image, topic, first, left);
        left -= page.partitions.len().min(left);
        let next = page.partitions.last().map(|p| PartitionIndex(p.partition_index.0 + 1));
        response.topics.push(page);
        if let Some(next) = next.filter(|next| topic.partition(*next).is_some()) {
            response.next_cursor = Some(cursor(name, next));
            break;
        }
    }
    response
}

fn cursor(name: &Text, partition_index: PartitionIndex) -> DescribeTopicPartitionsResponseCursor {
    DescribeTopicPartitionsResponseCursor { topic_name: name.clone(), partition_index }
}

fn fault(
    name: &Text,
    error_code: ErrorCode,
    topic_authorized_operations: i32,
) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic {
        error_code,
        name: Some(name.clone()),
        topic_authorized_operations,
        ..Default::default()
    }
}

fn describe(
    broker: &Broker,
    context: &RequestContext,
    image: &MetadataImage,
    topic: &TopicImage,
    first: PartitionIndex,
    limit: usize,
) -> DescribeTopicPartitionsResponseTopic {
    let partitions = topic
        .partitions()
        .filter(|(index, _)| *index >= first)
        .take(limit)
        .map(|(index, partition)| {
            let live = broker.is_leader_available(image, partition.leader);
            DescribeTopicPartitionsResponsePartition {
                error_code: if live { ErrorCode::NONE } else { ErrorCode::LEADER_NOT_AVAILABLE },
                partition_index: index,
                leader_id: if live { partition.leader } else { NodeId::NONE },
                leader_epoch: partition.leader_epoch,
                replica_nodes: partition.replicas.to_vec(),
                isr_nodes: partition.isr.to_vec(),
                eligible_leader_replicas: Some(partition.elr.to_vec()),
                last_known_elr: Some(partition.last_known_elr.to_vec()),
                offline_replicas: partition
                    .replicas
                    .iter()
                    .copied()
                    .filter(|id| !image.is_live(*id) || is_directory_offline(image, partition, *id))
                    .collect(),
            }
        })
        .collect();
    DescribeTopicPartitionsResponseTopic {
        error_code: ErrorCode::NONE,
        name: Some(topic.name().clone()),
        topic_id: topic.id(),
        is_internal: topic.is_listed_as_internal(),
        partitions,
        topic_authorized_operations: broker
            .security
            .authorizer
            .topic_operations(&context.peer.requester, topic.name()),
    }
}
