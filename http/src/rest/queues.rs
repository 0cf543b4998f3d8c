//! Creating queues, and retrying, skipping and purging their jobs.

use axum::Json;
use axum::http::StatusCode;
use futures_util::FutureExt as _;
use milena_admin::OperationError;
use milena_admin::queues::{self, CREATE_PERMISSIONS, JobSelection, NewQueue, QueueSetup};
use milena_broker::access::{AclOperation, AclResource};
use milena_protocol::api::ApiKey;
use milena_reports::command::JobAction;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::preview::{Preview, Step};
use crate::context::body::JsonBody;
use crate::context::error::Failure;
use crate::context::path::{ClusterPath, ClusterRequest, ShareGroupPath};
use crate::context::permissions::Permission;
use crate::context::request_context::HttpRequestContext;

/// One job of a share group.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ShareJob {
    topic_name: String,
    /// Required if the topic has several partitions.
    partition_id: Option<i32>,
    offset: i64,
    /// Check the job without changing it.
    #[serde(default)]
    validate_only: bool,
}

/// The jobs to drop.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SharePurge {
    topic_name: String,
    /// The partition; all partitions of the topic by default.
    partition_id: Option<i32>,
    /// Count the jobs without dropping them.
    #[serde(default)]
    validate_only: bool,
    /// The `preview` of a dry run of this request. The change is then exactly the previewed one,
    /// or fails with 409.
    preview: Option<String>,
}

/// The result of a retry, a skip or a purge.
#[derive(Serialize, ToSchema)]
pub struct AlteredJobs {
    /// The number of affected jobs. That of a purge can include transaction markers.
    jobs: i64,
    /// Only in the response to a dry run of a purge. Send it as `preview` with the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    preview: Option<String>,
}

impl HttpRequestContext {
    pub async fn create_queue(&self, queue: &NewQueue) -> Result<QueueSetup, Failure> {
        let permission = (AclOperation::Create, AclResource::Topic(&queue.name));
        let created = queues::create(&self.admin(), queue).boxed().await;
        // That error says that a part of the queue exists.
        let is_incomplete = matches!(created, Err(OperationError::Incomplete(..)));
        created.map_err(|error| match self.failure(error, permission) {
            denial if denial.status() == StatusCode::FORBIDDEN && !is_incomplete => {
                Failure::forbidden(format!("creating a queue needs {CREATE_PERMISSIONS}"))
            }
            failure => failure,
        })
    }

    pub async fn alter_jobs(
        &self,
        selection: JobSelection<'_>,
        validate_only: bool,
    ) -> Result<AlteredJobs, Failure> {
        let permission = self.check_jobs(selection)?;
        let jobs = queues::alter_jobs(&self.admin(), selection, validate_only).boxed().await;
        let jobs = jobs.map_err(|error| self.failure(error, permission))?;
        Ok(AlteredJobs { jobs, preview: None })
    }

    /// Counts or drops unfinished jobs. A confirmation keeps those that have arrived since its
    /// preview.
    pub async fn purge_jobs(
        &self,
        selection: JobSelection<'_>,
        step: &Step,
    ) -> Result<(i64, Preview), Failure> {
        let (permission, admin) = (self.check_jobs(selection)?, self.admin());
        let failure =
            |error: OperationError| self.failure(error, permission).retriable_as_unavailable();
        let topic_id = self.broker.metadata.image().topic(selection.topic).map(|it| it.id());
        let facts = (selection.group, topic_id, selection.partition);
        step.check(facts)?;
        let jobs = match step {
            Step::Preview => {
                let counted = queues::preview_purge(&admin, selection).boxed().await;
                let (ends, jobs) = counted.map_err(failure)?;
                return Ok((jobs, Preview::of(facts).at(ends).at_most(jobs)));
            }
            Step::Confirm(preview) => {
                let (selection, ends) = (JobSelection { topic_id, ..selection }, &preview.offsets);
                // A reset makes finished jobs unfinished again.
                let counted = queues::purge_before(&admin, selection, ends, true).boxed().await;
                preview.check_count(counted.map_err(failure)?)?;
                queues::purge_before(&admin, selection, ends, false).boxed().await
            }
            Step::Apply => queues::alter_jobs(&admin, selection, false).boxed().await,
        };
        Ok((jobs.map_err(failure)?, Preview::of(facts)))
    }

    /// Returns the permission on the group.
    fn check_jobs<'a>(&self, selection: JobSelection<'a>) -> Result<Permission<'a>, Failure> {
        let permission = (AclOperation::Delete, AclResource::Group(selection.group));
        let api = ApiKey::IncrementalAlterConfigs;
        self.check(api, permission)?;
        self.check(api, (AclOperation::Read, AclResource::Topic(selection.topic)))?;
        Ok(permission)
    }
}

impl ShareJob {
    fn select<'a>(&'a self, group: &'a str, action: JobAction) -> JobSelection<'a> {
        let (topic, partition) = (&self.topic_name, self.partition_id);
        JobSelection { group, topic, topic_id: None, partition, action }
    }
}

/// Creates a topic, a share group with a backoff, and a dead-letter topic.
///
/// A repetition creates what is missing, and applies the options that it names. A group that
/// consumes only other topics is changed only if `group` names it.
#[utoipa::path(post, path = "/v3/clusters/{cluster_id}/queues",
    operation_id = "createQueue", tag = "Share groups", params(ClusterPath),
    request_body = NewQueue,
    responses((status = 200, description = "The queue.", body = QueueSetup), Failure))]
pub async fn create(
    at: ClusterRequest<ClusterPath>,
    JsonBody(queue): JsonBody<NewQueue>,
) -> Result<Json<QueueSetup>, Failure> {
    at.create_queue(&queue).await.map(Json)
}

/// Makes one job due at once, instead of after its backoff or at its delivery time.
#[utoipa::path(post, path = "/v3/clusters/{cluster_id}/share-groups/{share_group_id}/records:retry",
    operation_id = "retryRecord", tag = "Share groups", params(ShareGroupPath),
    request_body = ShareJob,
    responses((status = 200, description = "The job is due.", body = AlteredJobs), Failure))]
pub async fn retry(
    at: ClusterRequest<ShareGroupPath>,
    JsonBody(job): JsonBody<ShareJob>,
) -> Result<Json<AlteredJobs>, Failure> {
    let selection = job.select(&at.path.share_group_id, JobAction::Retry(job.offset));
    at.alter_jobs(selection, job.validate_only).await.map(Json)
}

/// Drops one job, without a dead letter. Its record stays in the topic.
#[utoipa::path(post, path = "/v3/clusters/{cluster_id}/share-groups/{share_group_id}/records:skip",
    operation_id = "skipRecord", tag = "Share groups", params(ShareGroupPath),
    request_body = ShareJob,
    responses((status = 200, description = "The job is dropped.", body = AlteredJobs), Failure))]
pub async fn skip(
    at: ClusterRequest<ShareGroupPath>,
    JsonBody(job): JsonBody<ShareJob>,
) -> Result<Json<AlteredJobs>, Failure> {
    let selection = job.select(&at.path.share_group_id, JobAction::Skip(job.offset));
    at.alter_jobs(selection, job.validate_only).await.map(Json)
}

/// Drops all unfinished jobs, without dead letters. Their records stay in the topic.
///
/// The jobs of an open transaction stay, and so do all later ones in its partitions.
#[utoipa::path(post, path = "/v3/clusters/{cluster_id}/share-groups/{share_group_id}/records:purge",
    operation_id = "purgeRecords", tag = "Share groups", params(ShareGroupPath),
    request_body = SharePurge,
    responses((status = 200, description = "The jobs are dropped.", body = AlteredJobs), Failure))]
pub async fn purge(
    at: ClusterRequest<ShareGroupPath>,
    JsonBody(purge): JsonBody<SharePurge>,
) -> Result<Json<AlteredJobs>, Failure> {
    let (group, topic, partition) =
        (&at.path.share_group_id, &purge.topic_name, purge.partition_id);
    let selection =
        JobSelection { group, topic, topic_id: None, partition, action: JobAction::Purge };
    let step = Step::of(purge.validate_only, purge.preview.as_deref())?;
    let (jobs, preview) = at.purge_jobs(selection, &step).await?;
    Ok(Json(AlteredJobs { jobs, preview: step.token(&preview) }))
}
