//! Share groups: list, describe, delete, and their lag per partition.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::Json;
use axum::http::StatusCode;
use milena_protocol::api::ApiKey;
use milena_protocol::api::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
};
use milena_protocol::api::delete_groups::DeleteGroupsRequest;
use milena_protocol::api::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use milena_protocol::api::share_group_describe::{
    ShareGroupDescribeGroup, ShareGroupDescribeRequest,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex};
use serde::Serialize;
use utoipa::ToSchema;

use super::description::{GroupDescription, GroupMember, TopicPartition, group_not_empty};
use crate::context::error::Failure;
use crate::context::forwarding::VersionedRequest;
use crate::context::path::{ClusterPath, ClusterRequest, ShareGroupPath};
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::{
    List, Relationship, ResourceMetadata, check_repeated_ids, encode_path_segment,
};
use milena_broker::broker::described_groups;
use milena_broker::handlers::{
    alter_share_group_offsets, delete_groups, describe_share_group_offsets, share_group_describe,
};
use milena_broker::security::{AclOperation, AclResource};

/// How long a coordinator may take to list its groups.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(5);

/// A share group.
#[derive(Debug, Serialize, ToSchema)]
pub struct ShareGroup {
    kind: &'static str,
    metadata: ResourceMetadata,
    cluster_id: String,
    share_group_id: String,
    /// `EMPTY` or `STABLE`.
    #[schema(example = "STABLE")]
    state: String,
    /// The number of members.
    consumer_count: usize,
    /// The number of partitions assigned to the members.
    partition_count: usize,
    coordinator: Relationship,
    lags: Relationship,
}

/// The start offset and lag of a share group in a partition.
#[derive(Debug, Serialize, ToSchema)]
pub struct ShareLag {
    kind: &'static str,
    metadata: ResourceMetadata,
    cluster_id: String,
    share_group_id: String,
    topic_name: String,
    partition_id: i32,
    /// The offset of the first unprocessed record; null if the group has not started.
    start_offset: Option<i64>,
    /// The number of unprocessed records; null if unknown.
    lag: Option<i64>,
}

/// The progress of a share group in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareProgress {
    /// The partition.
    pub place: TopicPartition,
    /// The offset of the first unprocessed record.
    pub start: Option<i64>,
    /// The number of unprocessed records.
    pub lag: Option<i64>,
}

impl ShareGroup {
    fn of(call: &HttpRequestContext, group: &GroupDescription) -> Self {
        let id = encode_path_segment(&group.id);
        let path = format!("/share-groups/{id}");
        let read: BTreeSet<&TopicPartition> =
            group.members.iter().flat_map(|member| &member.assigned).collect();
        Self {
            kind: "KafkaShareGroup",
            metadata: call.resource(&path, &format!("/share-group={id}")),
            cluster_id: call.broker.cluster_id.to_string(),
            state: group.state.to_uppercase(),
            consumer_count: group.members.len(),
            partition_count: read.len(),
            coordinator: call.link(&format!("/brokers/{}", call.coordinator(&group.id))),
            lags: call.link(&format!("{path}/lags")),
            share_group_id: group.id.clone(),
        }
    }
}

impl HttpRequestContext {
    /// Describes a share group; `None` if it does not exist.
    ///
    /// # Errors
    /// If the request to the coordinator fails.
    pub async fn find_share_group(&self, id: &str) -> Result<Option<GroupDescription>, Failure> {
        let of_group = (AclOperation::Describe, AclResource::Group(id));
        self.check(ApiKey::ShareGroupDescribe, of_group)?;
        if !self.keeps_groups() {
            return Ok(None);
        }
        let request =
            ShareGroupDescribeRequest { group_ids: vec![id.into()], ..Default::default() };
        let (right, asked) = ((AclOperation::Describe, id), VersionedRequest::newest(request));
        let response = self.send_to_coordinator(right, asked, share_group_describe::handle).await?;
        let missing = [ErrorCode::GROUP_ID_NOT_FOUND, ErrorCode::UNSUPPORTED_VERSION];
        let found = response.groups.into_iter().next();
        let Some(group) = found.filter(|group| !missing.contains(&group.error_code)) else {
            return Ok(None);
        };
        // Another broker does not know which topics the caller may see.
        let context = self.context::<ShareGroupDescribeRequest>();
        let group = described_groups::checked_topics(&self.broker, &context, group);
        self.check_answer(group.error_code, group.error_message.as_ref(), of_group)?;
        Ok(Some(described(group)))
    }

    async fn share_group(&self, id: &str) -> Result<GroupDescription, Failure> {
        let missing = || Failure::not_found(format!("there is no share group {id}"));
        self.find_share_group(id).await?.ok_or_else(missing)
    }

    /// Returns a share group's progress in its partitions, for the topics that the caller may
    /// describe.
    ///
    /// # Errors
    /// If the request to the coordinator fails.
    pub async fn share_progress(&self, id: &str) -> Result<Vec<ShareProgress>, Failure> {
        let asked = DescribeShareGroupOffsetsRequestGroup { group_id: id.into(), topics: None };
        let request = DescribeShareGroupOffsetsRequest { groups: vec![asked] };
        let (right, asked) = ((AclOperation::Describe, id), VersionedRequest::newest(request));
        let handle = describe_share_group_offsets::handle;
        let response = self.send_to_coordinator(right, asked, handle).await?;
        let mut progress = Vec::new();
        let right = (AclOperation::Describe, AclResource::Group(id));
        for group in response.groups {
            self.check_answer(group.error_code, group.error_message.as_ref(), right)?;
            let visible = group.topics.into_iter();
            let visible = visible.filter(|it| self.may_see(AclResource::Topic(&it.topic_name)));
            for topic in visible {
                progress.extend(topic.partitions.iter().map(|partition| ShareProgress {
                    place: (topic.topic_name.clone(), partition.partition_index.0),
                    start: Some(partition.start_offset.0).filter(|start| *start >= 0),
                    lag: Some(partition.lag).filter(|lag| *lag >= 0),
                }));
            }
        }
        Ok(progress)
    }

    /// Sets the start offsets of an empty share group in a topic.
    ///
    /// # Errors
    /// If the request is rejected.
    pub(super) async fn set_share_offsets(
        &self,
        id: &str,
        topic: &str,
        to: impl Iterator<Item = (i32, i64)>,
    ) -> Result<(), Failure> {
        let of_topic = (AclOperation::Read, AclResource::Topic(topic));
        self.check(ApiKey::AlterShareGroupOffsets, of_topic)?;
        let partitions = to.map(|(index, offset)| AlterShareGroupOffsetsRequestPartition {
            partition_index: PartitionIndex(index),
            start_offset: Offset(offset),
        });
        let topics = vec![AlterShareGroupOffsetsRequestTopic {
            topic_name: topic.into(),
            partitions: partitions.collect(),
        }];
        let request = AlterShareGroupOffsetsRequest { group_id: id.into(), topics };
        let (right, asked) = ((AclOperation::Read, id), VersionedRequest::newest(request));
        let handle = alter_share_group_offsets::handle;
        let response = self.send_to_coordinator(right, asked, handle).await?;
        // A remote coordinator logged this node as the caller, so log the real caller here.
        if self.coordinator(id) != self.broker.node_id {
            let context = self.context::<AlterShareGroupOffsetsRequest>();
            alter_share_group_offsets::tell(&self.broker, &context, id, &response);
        }
        if response.error_code == ErrorCode::NON_EMPTY_GROUP {
            return Err(group_not_empty(id));
        }
        let right = (AclOperation::Read, AclResource::Group(id));
        self.check_answer(response.error_code, response.error_message.as_ref(), right)?;
        for result in response.responses.iter().flat_map(|topic| &topic.partitions) {
            Failure::check_code(result.error_code, result.error_message.as_ref())?;
        }
        Ok(())
    }
}

fn described(group: ShareGroupDescribeGroup) -> GroupDescription {
    let members = group.members.into_iter().map(|member| {
        let topics = member.assignment.topic_partitions.iter();
        let assigned = topics.flat_map(|topic| {
            topic.partitions.iter().map(|index| (topic.topic_name.clone(), index.0))
        });
        GroupMember {
            assigned: assigned.collect(),
            id: member.member_id.to_string(),
            instance_id: None,
            client_id: member.client_id.to_string(),
        }
    });
    GroupDescription {
        id: group.group_id.to_string(),
        kind: "SHARE",
        state: group.group_state.to_string(),
        assignor: group.assignor_name.to_string(),
        is_simple: false,
        is_mixed: false,
        members: members.collect(),
    }
}

/// Lists the share groups of all coordinators that respond.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/share-groups",
    operation_id = "listShareGroups", tag = "Share groups", params(ClusterPath),
    responses((status = 200, description = "The groups.", body = List<ShareGroup>), Failure))]
pub async fn list(at: ClusterRequest<ClusterPath>) -> Result<Json<List<ShareGroup>>, Failure> {
    let listing = at.list_all_groups(COORDINATOR_TIMEOUT).await;
    let mut groups = Vec::with_capacity(listing.share_states.len());
    for id in listing.share_states.keys() {
        // Omit groups that have since been deleted or that consume a topic that the caller may not
        // see.
        if let Ok(Some(group)) = at.find_share_group(id).await {
            groups.push(ShareGroup::of(&at, &group));
        }
    }
    Ok(Json(at.list("KafkaShareGroupList", "/share-groups", groups)))
}

/// Describes a share group.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/share-groups/{share_group_id}",
    operation_id = "getShareGroup", tag = "Share groups", params(ShareGroupPath),
    responses((status = 200, description = "The group.", body = ShareGroup), Failure))]
pub async fn one(at: ClusterRequest<ShareGroupPath>) -> Result<Json<ShareGroup>, Failure> {
    let group = at.share_group(&at.path.share_group_id).await?;
    Ok(Json(ShareGroup::of(&at, &group)))
}

/// Deletes a share group and its offsets.
///
/// Fails while the group has members.
#[utoipa::path(delete, path = "/v3/clusters/{cluster_id}/share-groups/{share_group_id}",
    operation_id = "deleteShareGroup", tag = "Share groups", params(ShareGroupPath),
    responses((status = 204, description = "Deleted."), Failure))]
pub async fn delete(at: ClusterRequest<ShareGroupPath>) -> Result<StatusCode, Failure> {
    let id = at.path.share_group_id.as_str();
    at.share_group(id).await?;
    let request = DeleteGroupsRequest { groups_names: vec![id.into()] };
    let (right, asked) = ((AclOperation::Delete, id), VersionedRequest::newest(request));
    let response = at.send_to_coordinator(right, asked, delete_groups::handle).await?;
    // A remote coordinator logged this node as the caller, so log the real caller here.
    if at.coordinator(id) != at.broker.node_id {
        delete_groups::tell(&at.broker, &at.context::<DeleteGroupsRequest>(), &response);
    }
    let right = (AclOperation::Delete, AclResource::Group(id));
    for result in &response.results {
        at.check_answer(result.error_code, result.error_message.as_ref(), right)?;
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Lists the start offset and lag of a share group in each partition.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/share-groups/{share_group_id}/lags",
    operation_id = "listShareGroupLags", tag = "Share groups", params(ShareGroupPath),
    responses((status = 200, description = "The lags.", body = List<ShareLag>), Failure))]
pub async fn lags(at: ClusterRequest<ShareGroupPath>) -> Result<Json<List<ShareLag>>, Failure> {
    let id = at.path.share_group_id.as_str();
    at.share_group(id).await?;
    let group = encode_path_segment(id);
    let path = format!("/share-groups/{group}/lags");
    let progress = at.share_progress(id).await?;
    check_repeated_ids(progress.iter().map(|_| id.len()))?;
    let data = progress.into_iter().map(|one| {
        let (topic, index) = &one.place;
        ShareLag {
            kind: "KafkaShareGroupLag",
            metadata: at
                .resource(&path, &format!("/share-group={group}/lag={topic}/partition={index}")),
            cluster_id: at.broker.cluster_id.to_string(),
            share_group_id: id.to_owned(),
            topic_name: topic.to_string(),
            partition_id: *index,
            start_offset: one.start,
            lag: one.lag,
        }
    });
    let data = data.collect();
    Ok(Json(at.list("KafkaShareGroupLagList", &path, data)))
}
