//! Share groups: list, describe, delete, and their lag per partition.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::Query;
use axum::http::StatusCode;
use milena_admin::brokers::RESPONSE_TIMEOUT;
use milena_admin::groups::SHARE;
use milena_client::admin::{DescribedGroup, TopicPartition, WaitingRecords};
use milena_client::consumer::Isolation;
use milena_reports::queue::QueueStatus;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::group::TotalLag;
use crate::context::error::Failure;
use crate::context::path::{ClusterPath, ClusterRequest, ShareGroupPath};
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::{
    List, Relationship, ResourceMetadata, check_repeated_ids, encode_path_segment,
};

/// A share group.
#[derive(Serialize, ToSchema)]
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
    /// The group's lag, with `include_lag`. Absent if it is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    lag: Option<TotalLag>,
    coordinator: Relationship,
    lags: Relationship,
}

/// The start offset and lag of a share group in a partition.
#[derive(Serialize, ToSchema)]
pub struct ShareLag {
    kind: &'static str,
    metadata: ResourceMetadata,
    cluster_id: String,
    share_group_id: String,
    topic_name: String,
    partition_id: i32,
    /// The offset of the first unprocessed record; null if the group has not started.
    start_offset: Option<i64>,
    /// The number of unprocessed records, except scheduled ones; null if unknown.
    lag: Option<i64>,
    /// The records in their retry backoff. Absent if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    retries: Option<ShareWaitingRecords>,
    /// The records in their delivery delay, judged by their timestamps. Absent if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    delayed: Option<ShareWaitingRecords>,
    /// Key order and delivery times. Absent without them, and while the group has not fetched from
    /// the partition's leader for some minutes.
    #[serde(skip_serializing_if = "Option::is_none")]
    queue: Option<QueueStatus>,
}

/// Records that a share group does not receive until they are due.
#[derive(Serialize, ToSchema)]
pub struct ShareWaitingRecords {
    /// The number of records.
    records: i64,
    /// When the first of them is due, in milliseconds since 1970.
    first_due_ms: i64,
    /// When the last of them is due, in milliseconds since 1970.
    last_due_ms: i64,
}

impl From<WaitingRecords> for ShareWaitingRecords {
    fn from(WaitingRecords { records, first_due_at, last_due_at }: WaitingRecords) -> Self {
        Self { records, first_due_ms: first_due_at.0, last_due_ms: last_due_at.0 }
    }
}

/// What to include in a list of share groups.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ShareGroupListQuery {
    /// Whether to include the lag of each group, which takes longer.
    #[serde(default)]
    include_lag: bool,
}

impl ShareGroup {
    fn of(call: &HttpRequestContext, group: &DescribedGroup, lag: Option<TotalLag>) -> Self {
        let id = encode_path_segment(&group.group);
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
            lag,
            coordinator: call.link(&format!("/brokers/{}", call.coordinator(&group.group))),
            lags: call.link(&format!("{path}/lags")),
            share_group_id: group.group.clone(),
        }
    }
}

/// Lists the share groups of all coordinators that respond.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/share-groups",
    operation_id = "listShareGroups", tag = "Share groups",
    params(ClusterPath, ShareGroupListQuery),
    responses((status = 200, description = "The groups.", body = List<ShareGroup>), Failure))]
pub async fn list(
    at: ClusterRequest<ClusterPath>,
    Query(query): Query<ShareGroupListQuery>,
) -> Result<Json<List<ShareGroup>>, Failure> {
    let mut listed = at.list_all_groups(RESPONSE_TIMEOUT).await?.groups;
    listed.retain(|group| group.kind == SHARE);
    let mut groups = Vec::with_capacity(listed.len());
    for listed in listed {
        // Omit groups that have since been deleted or that consume a topic that the caller may not
        // see.
        let Ok(group) = at.share_group(&listed.group).await else { continue };
        let lag = match query.include_lag {
            true => TotalLag::of(&at, &group, Isolation::ReadUncommitted).await,
            false => None,
        };
        groups.push(ShareGroup::of(&at, &group, lag));
    }
    Ok(Json(at.list("KafkaShareGroupList", "/share-groups", groups)))
}

/// Describes a share group.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/share-groups/{share_group_id}",
    operation_id = "getShareGroup", tag = "Share groups", params(ShareGroupPath),
    responses((status = 200, description = "The group.", body = ShareGroup), Failure))]
pub async fn one(at: ClusterRequest<ShareGroupPath>) -> Result<Json<ShareGroup>, Failure> {
    let group = at.share_group(&at.path.share_group_id).await?;
    Ok(Json(ShareGroup::of(&at, &group, None)))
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
    at.delete_group(id).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Lists the start offset and lag of a share group in each partition.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/share-groups/{share_group_id}/lags",
    operation_id = "listShareGroupLags", tag = "Share groups", params(ShareGroupPath),
    responses((status = 200, description = "The lags.", body = List<ShareLag>), Failure))]
pub async fn lags(at: ClusterRequest<ShareGroupPath>) -> Result<Json<List<ShareLag>>, Failure> {
    let id = at.path.share_group_id.as_str();
    let described = at.share_group(id).await?;
    let group = encode_path_segment(id);
    let path = format!("/share-groups/{group}/lags");
    let mut progress = at.lags(&described, Isolation::ReadUncommitted, None).await?;
    at.add_blocked_keys(&mut progress).await;
    progress.sort_by(|one, other| one.partition.cmp(&other.partition));
    check_repeated_ids(progress.iter().map(|_| id.len()))?;
    let data = progress.into_iter().map(|one| {
        let (topic, index) = &one.partition;
        ShareLag {
            kind: "KafkaShareGroupLag",
            metadata: at
                .resource(&path, &format!("/share-group={group}/lag={topic}/partition={index}")),
            cluster_id: at.broker.cluster_id.to_string(),
            share_group_id: id.to_owned(),
            topic_name: topic.clone(),
            partition_id: index.0,
            start_offset: one.committed.map(|start| start.0),
            lag: one.offsets(),
            retries: one.retries.map(Into::into),
            delayed: one.delayed.map(Into::into),
            queue: one.queue,
        }
    });
    let data = data.collect();
    Ok(Json(at.list("KafkaShareGroupLagList", &path, data)))
}
