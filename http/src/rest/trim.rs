//! Deleting the oldest records of a topic.

use axum::Json;
use axum::http::StatusCode;
use milena_admin::offsets::trim::TrimPlan;
use milena_admin::offsets::{Position, trim};
use milena_broker::access::{AclOperation, AclResource};
use milena_broker::monitoring::undo_report;
use milena_client::ClientError;
use milena_protocol::api::ApiKey;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::position::OffsetTarget;
use super::preview::{Preview, Step, outdated};
use crate::context::body::JsonBody;
use crate::context::error::{ErrorBody, Failure};
use crate::context::path::{ClusterRequest, TopicPath};
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::List;

/// The records to delete.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Trim {
    /// The partition; all partitions of the topic by default.
    partition_id: Option<i32>,
    /// The first record to keep. `LATEST` deletes all records; `SHIFT` is not valid.
    before: OffsetTarget,
    /// Return the new first offsets without deleting anything.
    #[serde(default)]
    validate_only: bool,
    /// The `preview` of a dry run of this request. The change is then exactly the previewed one,
    /// or fails with 409.
    preview: Option<String>,
}

/// The result of a trim in one partition.
#[derive(Serialize, ToSchema)]
pub struct TrimmedPartition {
    kind: &'static str,
    cluster_id: String,
    topic_name: String,
    partition_id: i32,
    /// The first available offset now; null if the partition failed.
    earliest_offset: Option<i64>,
    /// Why the partition failed. After a timeout its records may still be deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<ErrorBody>,
}

/// The new first offset of each partition.
pub type TrimResults = Vec<(PartitionIndex, Result<Offset, Failure>)>;

impl HttpRequestContext {
    /// Deletes the records before a position in one partition or all, or only computes the offsets.
    pub async fn trim(
        &self,
        topic: &str,
        partition: Option<PartitionIndex>,
        target: &OffsetTarget,
        step: &Step,
    ) -> Result<(TrimResults, Preview), Failure> {
        let before = target.parse(self.broker.clock.now())?;
        if let Position::Shift(_) = before {
            return Err(Failure::bad_request("SHIFT applies only to groups; use OFFSET"));
        }
        let right = (AclOperation::Delete, AclResource::Topic(topic));
        self.check(ApiKey::DeleteRecords, right)?;
        let topic_id = self.broker.metadata.image().topic(topic).map(|it| it.id());
        let undo = undo_report(&self.broker, topic).removal.predicate();
        let facts = |topic_id| (topic_id, partition, target, &undo);
        step.check(facts(topic_id))?;
        if let Position::Timestamp(time) = before {
            trim::check_time(time, self.broker.clock.now()).map_err(|why| {
                Failure::bad_request(format!("{why}; trim to the end of the log for that"))
            })?;
        }
        let failure = |error: ClientError| {
            let message = match error.code() {
                Some(ErrorCode::OFFSET_OUT_OF_RANGE) => "the offset is after the end of the log",
                Some(ErrorCode::POLICY_VIOLATION) => {
                    "cleanup.policy must include delete, and the topic must not be a mirror or \
                     read-only"
                }
                Some(ErrorCode::INVALID_TOPIC_EXCEPTION) => "the topic is internal or invalid",
                _ => return self.failure(error, right),
            };
            Failure::from_error_code(ErrorCode::INVALID_REQUEST, Some(&message.into()))
        };
        let admin = self.admin();
        let plan = match step {
            Step::Confirm(preview) => TrimPlan {
                topic_id: topic_id.ok_or_else(outdated)?,
                offsets: preview.offsets.iter().map(|it| (*it.0, Ok(*it.1))).collect(),
            },
            _ => trim::plan(&admin, topic, partition, before).await.map_err(failure)?,
        };
        let known = plan.offsets.iter().filter_map(|it| Some((*it.0, *it.1.as_ref().ok()?)));
        let preview = Preview::of(facts(Some(plan.topic_id))).at(known);
        let offsets = match step {
            Step::Preview => plan.offsets,
            _ => trim::apply(&admin, topic, plan).await.map_err(failure)?,
        };
        let results = offsets.into_iter().map(|(index, offset)| (index, offset.map_err(failure)));
        Ok((results.collect(), preview))
    }
}

/// Deletes the records before a position. Only a tiered topic can be restored afterwards.
///
/// If an `OFFSET` is beyond the end of a selected partition that has records, nothing is deleted.
#[utoipa::path(post, path = "/v3/clusters/{cluster_id}/topics/{topic_name}/records:trim",
    operation_id = "trimRecords", tag = "Topics", params(TopicPath), request_body = Trim,
    responses(
        (status = 200, description = "The partitions.", body = List<TrimmedPartition>),
        (status = 207, description = "Some partitions failed.", body = List<TrimmedPartition>),
        Failure,
    ))]
pub async fn trim_records(
    at: ClusterRequest<TopicPath>,
    JsonBody(request): JsonBody<Trim>,
) -> Result<(StatusCode, Json<List<TrimmedPartition>>), Failure> {
    let (topic, partition) = (&at.path.topic_name, request.partition_id.map(PartitionIndex));
    let step = Step::of(request.validate_only, request.preview.as_deref())?;
    let (results, preview) = at.trim(topic, partition, &request.before, &step).await?;
    let failures: Vec<&Failure> = results.iter().filter_map(|it| it.1.as_ref().err()).collect();
    let status = match failures.first() {
        None => StatusCode::OK,
        Some(&first) if failures.len() == results.len() => return Err(first.clone()),
        Some(_) => StatusCode::MULTI_STATUS,
    };
    let data = results.into_iter().map(|(index, result)| TrimmedPartition {
        kind: "KafkaTrimmedPartition",
        cluster_id: at.broker.cluster_id.to_string(),
        topic_name: topic.clone(),
        partition_id: index.0,
        earliest_offset: result.as_ref().ok().map(|offset| offset.0),
        error: result.err().map(Failure::into_body),
    });
    let path = format!("/topics/{topic}/records:trim");
    let list = at.list("KafkaTrimmedPartitionList", &path, data.collect());
    Ok((status, Json(list.with_preview(step.token(&preview)))))
}
