//! The partitions assigned to the members of a group.

use axum::Json;
use milena_client::admin::TopicPartition;
use milena_protocol::ids::PartitionIndex;
use serde::Serialize;
use utoipa::ToSchema;

use super::description::member;
use crate::context::error::Failure;
use crate::context::path::{AssignmentPath, ClusterRequest, ConsumerPath};
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::{
    List, Relationship, ResourceMetadata, check_repeated_ids, encode_path_segment,
};

/// A partition assigned to a consumer.
#[derive(Serialize, ToSchema)]
pub struct ConsumerAssignment {
    kind: &'static str,
    metadata: ResourceMetadata,
    cluster_id: String,
    consumer_group_id: String,
    consumer_id: String,
    topic_name: String,
    partition_id: i32,
    partition: Relationship,
    lag: Relationship,
}

impl ConsumerAssignment {
    fn of(
        call: &HttpRequestContext,
        group: &str,
        consumer: &str,
        (topic, index): &TopicPartition,
    ) -> Self {
        let (id, member) = (encode_path_segment(group), encode_path_segment(consumer));
        let partition = format!("{topic}/partitions/{index}");
        let path = format!("/consumer-groups/{id}/consumers/{member}/assignments/{partition}");
        let name =
            format!("/consumer-group={id}/consumer={member}/assignment={topic}/partition={index}");
        Self {
            kind: "KafkaConsumerAssignment",
            metadata: call.resource(&path, &name),
            cluster_id: call.broker.cluster_id.to_string(),
            consumer_group_id: group.to_owned(),
            consumer_id: consumer.to_owned(),
            topic_name: topic.clone(),
            partition_id: index.0,
            partition: call.link(&format!("/topics/{partition}")),
            lag: call.link(&format!("/consumer-groups/{id}/lags/{partition}")),
        }
    }
}

/// Lists the partitions assigned to a consumer.
#[utoipa::path(get,
    path = "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}\
        /consumers/{consumer_id}/assignments",
    operation_id = "listConsumerAssignments", tag = "Consumer groups", params(ConsumerPath),
    responses(
        (status = 200, description = "The partitions.", body = List<ConsumerAssignment>),
        Failure,
    ))]
pub async fn list(
    at: ClusterRequest<ConsumerPath>,
) -> Result<Json<List<ConsumerAssignment>>, Failure> {
    let ConsumerPath { consumer_group_id: id, consumer_id: consumer, .. } = &at.path;
    let group = at.group(id).await?.group;
    let assigned = member(&group, consumer)?.assigned.iter();
    check_repeated_ids(assigned.clone().map(|_| id.len() + consumer.len()))?;
    let data = assigned.map(|place| ConsumerAssignment::of(&at, id, consumer, place)).collect();
    let (id, consumer) = (encode_path_segment(id), encode_path_segment(consumer));
    let path = format!("/consumer-groups/{id}/consumers/{consumer}/assignments");
    Ok(Json(at.list("KafkaConsumerAssignmentList", &path, data)))
}

/// Describes a partition assigned to a consumer.
#[utoipa::path(get,
    path = "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}\
        /consumers/{consumer_id}/assignments/{topic_name}/partitions/{partition_id}",
    operation_id = "getConsumerAssignment", tag = "Consumer groups", params(AssignmentPath),
    responses(
        (status = 200, description = "The partition.", body = ConsumerAssignment),
        Failure,
    ))]
pub async fn one(at: ClusterRequest<AssignmentPath>) -> Result<Json<ConsumerAssignment>, Failure> {
    let AssignmentPath { consumer_group_id: id, consumer_id: consumer, .. } = &at.path;
    let AssignmentPath { topic_name: topic, partition_id: index, .. } = &at.path;
    let group = at.group(id).await?.group;
    let place = (topic.clone(), PartitionIndex(*index));
    if !member(&group, consumer)?.assigned.contains(&place) {
        return Err(Failure::not_found(format!(
            "consumer {consumer} is not assigned {topic}-{index}"
        )));
    }
    Ok(Json(ConsumerAssignment::of(&at, id, consumer, &place)))
}
