//! Restoring a topic from the bucket.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::Json;
use axum::http::StatusCode;
use milena_admin::OperationError;
use milena_admin::undo::{self, GroupChoice, GroupOutcome, RestorePlan};
use milena_broker::access::{AclOperation, AclResource};
use milena_cluster::tier::RestoreRequest;
use milena_protocol::api::ApiKey;
use milena_reports::undo::RestoreSubject;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::context::body::JsonBody;
use crate::context::error::Failure;
use crate::context::path::{ClusterRequest, TopicPath};

/// How long a request waits for a copy.
const WAIT: Duration = Duration::from_secs(10);

/// What to restore. Without any field, it is the deleted topic of that name.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Restore {
    /// Restore a copy with this name, and leave the topic as it is.
    new_topic_name: Option<String>,
    /// Restore only the records before this time, in milliseconds since the epoch.
    until_ms: Option<i64>,
    /// The topic's id, if several topics have had this name.
    topic_id: Option<String>,
    /// Set the offsets of only these groups, and overwrite those that they have in the restored
    /// topic. By default, all groups that have none get theirs.
    groups: Option<Vec<String>>,
    /// Continue a restore that has returned 202, or whose groups were running.
    #[serde(default)]
    resume: bool,
    /// Return what would be restored without changing anything.
    #[serde(default)]
    validate_only: bool,
}

/// The result of a restore.
#[derive(Serialize, ToSchema)]
pub struct RestoredTopic {
    kind: &'static str,
    cluster_id: String,
    /// The name of the restored topic.
    topic_name: String,
    /// The id of the topic whose records it has.
    source_topic_id: Option<String>,
    /// While the status is 202, how much has been copied.
    copied_bytes: Option<u64>,
    /// While the status is 202, why the last attempt to copy has failed.
    failure: Option<String>,
    partitions: Vec<RestoredPartition>,
    groups: Vec<RestoredGroup>,
    /// Which jobs of queues can run again. `validate_only` returns them before the restore.
    warnings: Vec<String>,
}

/// The offsets of a restored partition.
#[derive(Serialize, ToSchema)]
pub struct RestoredPartition {
    partition_id: usize,
    earliest_offset: i64,
    /// The offset after the last restored record.
    latest_offset: i64,
    /// The first and the end offset of each range in between that the bucket does not have.
    gaps: Vec<Vec<i64>>,
}

/// The offsets of a group in a restored topic.
#[derive(Serialize, ToSchema)]
pub struct RestoredGroup {
    group_id: String,
    /// `planned`, `restored`, `kept` if it had offsets there, `running` if it has members, or
    /// `failed`.
    outcome: &'static str,
    /// Why it has failed.
    message: Option<String>,
    /// By partition.
    offsets: BTreeMap<i32, i64>,
}

/// Restores a deleted topic, or copies a topic with the records that were removed from it.
///
/// A copy that takes longer returns 202 and goes on. Repeat the request with `resume` until it
/// returns 200: only then are the offsets of groups set.
#[utoipa::path(post, path = "/v3/clusters/{cluster_id}/topics/{topic_name}/records:restore",
    operation_id = "restoreTopic", tag = "Topics", params(TopicPath), request_body = Restore,
    responses(
        (status = 200, description = "The topic is restored.", body = RestoredTopic),
        (status = 202, description = "Its records are being copied.", body = RestoredTopic),
        (status = 207, description = "Some groups lack their offsets.", body = RestoredTopic),
        Failure,
    ))]
pub async fn restore_topic(
    at: ClusterRequest<TopicPath>,
    JsonBody(request): JsonBody<Restore>,
) -> Result<(StatusCode, Json<RestoredTopic>), Failure> {
    let name = at.path.topic_name.clone();
    let target = request.new_topic_name.unwrap_or_else(|| name.clone());
    [&name, &target].into_iter().try_for_each(|it| at.check_undo(ApiKey::CreateTopics, it))?;
    let (id, until_ms) = (request.topic_id.unwrap_or_default(), request.until_ms);
    let subject = match request.resume {
        true => RestoreSubject::Begun(target.clone()),
        false => RestoreSubject::New(RestoreRequest { name, id, target: target.clone(), until_ms }),
    };
    let choice = request.groups.map_or(GroupChoice::All, GroupChoice::Only);
    let failure = |error: OperationError| {
        at.failure(error, (AclOperation::Create, AclResource::Topic(&target)))
    };
    let admin = at.admin();
    let mut plan = RestorePlan::new(&admin, subject, &choice).await.map_err(failure)?;
    let mut pending = None;
    if request.validate_only {
        plan.validate(&admin).await.map_err(|error| failure(error.into()))?;
    } else {
        let begun = plan.begin(&admin).await.map_err(|error| failure(error.into()))?;
        if plan.preview.as_ref().is_some_and(|preview| preview.is_copy) {
            let id = begun.map(|response| response.topic_id.to_string());
            let progress = plan.wait(&admin, id, WAIT, |_| ()).await.map_err(failure)?;
            pending = progress.is_pending.then_some(progress);
        }
        if pending.is_none() {
            plan.restore_groups(&admin).await;
        }
    }
    let is_unset =
        |it: &GroupOutcome| matches!(it, GroupOutcome::Running | GroupOutcome::Failed(_));
    let has_hidden_groups =
        choice == GroupChoice::All && plan.preview.as_ref().is_some_and(|it| it.hidden_groups > 0);
    let status = match pending {
        Some(_) => StatusCode::ACCEPTED,
        None if has_hidden_groups || plan.groups.values().any(is_unset) => StatusCode::MULTI_STATUS,
        None => StatusCode::OK,
    };
    let source_topic_id = plan.preview.as_ref().map(|preview| preview.source_id.clone());
    let warnings = plan.warnings();
    let mut preview = plan.preview.unwrap_or_default();
    let partitions = preview.partitions.iter().enumerate().map(|(index, it)| RestoredPartition {
        partition_id: index,
        earliest_offset: it.start_offset,
        latest_offset: it.end_offset,
        gaps: it.gaps.iter().map(|gap| gap.to_vec()).collect(),
    });
    let groups = plan.groups.into_iter().map(|(group_id, outcome)| RestoredGroup {
        offsets: preview.groups.remove(&group_id).unwrap_or_default().offsets,
        group_id,
        outcome: outcome.name(),
        message: if let GroupOutcome::Failed(message) = outcome { Some(message) } else { None },
    });
    let restored = RestoredTopic {
        kind: "KafkaRestoredTopic",
        cluster_id: at.broker.cluster_id.to_string(),
        topic_name: plan.target,
        source_topic_id,
        copied_bytes: pending.as_ref().map(|progress| progress.copied_bytes),
        failure: pending.and_then(|progress| progress.failure),
        partitions: partitions.collect(),
        groups: groups.collect(),
        warnings,
    };
    Ok((status, Json(restored)))
}

/// Stops the running restore that would create this topic, and deletes what it has copied.
#[utoipa::path(delete, path = "/v3/clusters/{cluster_id}/topics/{topic_name}/records:restore",
    operation_id = "cancelTopicRestore", tag = "Topics", params(TopicPath),
    responses((status = 204, description = "It is cancelled."), Failure))]
pub async fn cancel_restore(at: ClusterRequest<TopicPath>) -> Result<StatusCode, Failure> {
    let permission = (AclOperation::Alter, AclResource::Cluster);
    at.check_undo(ApiKey::CreateTopics, &at.path.topic_name)?;
    let cancelled = undo::cancel(&at.admin(), &at.path.topic_name).await;
    cancelled.map_err(|error| at.failure(error, permission))?;
    Ok(StatusCode::NO_CONTENT)
}
