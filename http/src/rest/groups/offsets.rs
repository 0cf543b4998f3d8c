//! Deleting committed offsets.

use axum::http::StatusCode;
use milena_broker::access::{AclOperation, AclResource};
use milena_protocol::api::ApiKey;
use milena_protocol::ids::PartitionIndex;

use crate::context::error::Failure;
use crate::context::path::{ClusterRequest, GroupPartitionPath, GroupTopicPath};
use crate::context::request_context::HttpRequestContext;

/// Deletes a group's committed offsets in one partition of a topic, or in all.
async fn delete_offsets(
    at: &HttpRequestContext,
    group: &str,
    topic: &str,
    only: Option<PartitionIndex>,
) -> Result<StatusCode, Failure> {
    at.group(group).await?;
    let (admin, right) = (at.admin(), (AclOperation::Delete, AclResource::Group(group)));
    let committed = admin.group_offsets(group).await.map_err(|error| at.failure(error, right))?;
    let partitions: Vec<PartitionIndex> = committed
        .into_keys()
        .filter(|(name, index)| name == topic && only.is_none_or(|only| only == *index))
        .map(|(_, index)| index)
        .collect();
    if partitions.is_empty() {
        return Err(Failure::not_found(format!("group {group} has no such committed offset")));
    }
    at.check(ApiKey::OffsetDelete, (AclOperation::Read, AclResource::Topic(topic)))?;
    let deleted = admin.delete_group_offsets(group, topic, &partitions).await;
    deleted.map_err(|error| at.failure(error, right))?;
    Ok(StatusCode::NO_CONTENT)
}

/// Deletes the committed offsets of a group in a topic.
///
/// Fails while a member of the group consumes the topic.
#[utoipa::path(delete,
    path = "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}/offsets/{topic_name}",
    operation_id = "deleteConsumerGroupTopicOffsets", tag = "Consumer groups",
    params(GroupTopicPath),
    responses((status = 204, description = "Deleted."), Failure))]
pub async fn delete_topic(at: ClusterRequest<GroupTopicPath>) -> Result<StatusCode, Failure> {
    delete_offsets(&at, &at.path.consumer_group_id, &at.path.topic_name, None).await
}

/// Deletes the committed offset of a group in a partition.
///
/// Fails while a member of the group consumes the topic.
#[utoipa::path(delete,
    path = "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}\
        /offsets/{topic_name}/partitions/{partition_id}",
    operation_id = "deleteConsumerGroupOffset", tag = "Consumer groups",
    params(GroupPartitionPath),
    responses((status = 204, description = "Deleted."), Failure))]
pub async fn delete_partition(
    at: ClusterRequest<GroupPartitionPath>,
) -> Result<StatusCode, Failure> {
    let GroupPartitionPath { consumer_group_id: id, topic_name, partition_id, .. } = &at.path;
    delete_offsets(&at, id, topic_name, Some(PartitionIndex(*partition_id))).await
}
