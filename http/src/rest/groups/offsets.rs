//! Deleting committed offsets.

use axum::http::StatusCode;
use milena_protocol::api::ApiKey;
use milena_protocol::api::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use milena_protocol::ids::PartitionIndex;

use crate::context::error::Failure;
use crate::context::forwarding::VersionedRequest;
use crate::context::path::{ClusterRequest, GroupPartitionPath, GroupTopicPath};
use crate::context::request_context::HttpRequestContext;
use crate::monitoring::group_lag::GroupOffset;
use milena_broker::handlers::offset_delete;
use milena_broker::security::{AclOperation, AclResource};

impl HttpRequestContext {
    /// Deletes a group's committed offsets in those partitions of a topic that `is_asked` selects.
    ///
    /// # Errors
    /// 404 if there is no such offset. Also fails while a member of the group consumes the topic.
    async fn forget(
        &self,
        group: &str,
        topic: &str,
        is_asked: impl Fn(&GroupOffset) -> bool,
    ) -> Result<StatusCode, Failure> {
        self.group(group).await?;
        let committed = self.committed(group).await?;
        let asked = committed.iter().filter(|one| *one.topic == *topic && is_asked(one));
        let partitions: Vec<PartitionIndex> = asked.map(|one| one.partition).collect();
        if partitions.is_empty() {
            let message = format!("group {group} has committed no such offset");
            return Err(Failure::not_found(message));
        }
        let partitions = partitions
            .into_iter()
            .map(|partition_index| OffsetDeleteRequestPartition { partition_index })
            .collect();
        let request = OffsetDeleteRequest {
            group_id: group.into(),
            topics: vec![OffsetDeleteRequestTopic { name: topic.into(), partitions }],
        };
        self.check(ApiKey::OffsetDelete, (AclOperation::Read, AclResource::Topic(topic)))?;
        let (right, asked) = ((AclOperation::Delete, group), VersionedRequest::newest(request));
        let response = self.send_to_coordinator(right, asked, offset_delete::handle).await?;
        // A remote coordinator logged this node as the caller, so log the real caller here.
        if self.coordinator(group) != self.broker.node_id {
            let context = self.context::<OffsetDeleteRequest>();
            offset_delete::tell(&self.broker, &context, group, &response);
        }
        let right = (AclOperation::Delete, AclResource::Group(group));
        self.check_answer(response.error_code, None, right)?;
        for result in response.topics.iter().flat_map(|topic| &topic.partitions) {
            Failure::check_code(result.error_code, None)?;
        }
        Ok(StatusCode::NO_CONTENT)
    }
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
    at.forget(&at.path.consumer_group_id, &at.path.topic_name, |_| true).await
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
    at.forget(id, topic_name, |one| one.partition.0 == *partition_id).await
}
