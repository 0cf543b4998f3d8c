//! Resetting the offsets of a group without members.

use std::collections::BTreeMap;

use axum::Json;
use axum::http::StatusCode;
use milena_admin::groups::reset::{self, PartitionReset, ResetPlan, ResetRequest};
use milena_admin::offsets::{Position, Positions};
use milena_broker::access::{AclOperation, AclResource};
use milena_protocol::api::ApiKey;
use milena_protocol::ids::{PartitionIndex, Timestamp};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::context::body::JsonBody;
use crate::context::error::Failure;
use crate::context::path::{ClusterRequest, GroupPath, ShareGroupPath};
use crate::context::request_context::{HttpRequestContext, run_to_completion};
use crate::context::resource::{List, ResourceMetadata, check_repeated_ids, encode_path_segment};
use crate::rest::position::OffsetTarget;
use crate::rest::preview::{Preview, Step, outdated};

/// A reset of a group's offsets.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct OffsetAlteration {
    /// The topic whose offsets to reset.
    #[schema(example = "orders")]
    topic_name: String,
    /// The partition; all partitions of the topic by default.
    partition_id: Option<i32>,
    /// The position at which the group continues. Required without `partitions`.
    to: Option<OffsetTarget>,
    /// A position for each of some partitions, instead of `partition_id` and `to`.
    #[serde(default)]
    partitions: Vec<PartitionTarget>,
    /// Return the new offsets without committing them.
    #[serde(default)]
    validate_only: bool,
    /// The `preview` of a dry run of this request. The change is then exactly the previewed one,
    /// or fails with 409.
    preview: Option<String>,
}

/// The position at which a group continues in one partition.
#[derive(Hash, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PartitionTarget {
    partition_id: i32,
    to: OffsetTarget,
}

/// The result of a reset in one partition.
#[derive(Serialize, ToSchema)]
pub struct AlteredOffset {
    kind: &'static str,
    metadata: ResourceMetadata,
    cluster_id: String,
    consumer_group_id: String,
    topic_name: String,
    partition_id: i32,
    /// The previously committed offset; null if there was none.
    previous_offset: Option<i64>,
    /// The new offset.
    current_offset: i64,
}

impl OffsetAlteration {
    /// Resets one partition of a topic, or all.
    pub fn new(topic: &str, partition_id: Option<i32>, to: OffsetTarget) -> Self {
        let (topic_name, to, partitions) = (topic.to_owned(), Some(to), Vec::new());
        Self { topic_name, partition_id, to, partitions, validate_only: false, preview: None }
    }

    fn step(&self) -> Result<Step, Failure> {
        Step::of(self.validate_only, self.preview.as_deref())
    }

    fn positions(&self, now: Timestamp) -> Result<Positions, Failure> {
        let only = self.partition_id.map(PartitionIndex);
        match (&self.to, self.partitions.as_slice()) {
            (Some(to), []) => Ok(Positions::new(only, to.parse(now)?)),
            (None, targets @ [_, ..]) if only.is_none() => {
                let mut positions = BTreeMap::new();
                for PartitionTarget { partition_id: index, to } in targets {
                    if positions.insert(PartitionIndex(*index), to.parse(now)?).is_some() {
                        return Err(Failure::bad_request(format!("partition {index} is repeated")));
                    }
                }
                Ok(Positions::Each(positions))
            }
            _ => Err(Failure::bad_request(
                "set either the field `to`, with an optional `partition_id`, or `partitions`",
            )),
        }
    }
}

/// The type of group to create if the group does not exist yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewGroup {
    Consumer,
    Share,
}

impl HttpRequestContext {
    /// Resets the offsets of a consumer group or share group in a topic, or only computes them. A
    /// group that does not exist is created with the type `new`.
    pub async fn reset_offsets(
        &self,
        id: &str,
        alteration: &OffsetAlteration,
        new: NewGroup,
        step: &Step,
    ) -> Result<(ResetPlan, Preview), Failure> {
        let topic = alteration.topic_name.as_str();
        let mut positions = alteration.positions(self.broker.clock.now())?;
        if let Step::Confirm(preview) = step {
            let each = preview.offsets.iter().map(|(index, at)| (*index, Position::Offset(*at)));
            positions = Positions::Each(each.collect());
        }
        self.topic(topic).await?;
        let found = self.find_group(id).await?;
        let request = ResetRequest {
            group: id,
            existing: found.as_ref().map(|found| &found.group),
            is_share: new == NewGroup::Share,
            topic,
            positions: &positions,
        };
        let (admin, right) = (self.admin(), (AclOperation::Read, AclResource::Group(id)));
        let plan = reset::plan(&admin, request).await.map_err(|error| {
            let failure = self.failure(error, right).retriable_as_unavailable();
            // The previewed offsets are no longer in the topic.
            let is_gone =
                matches!(failure.status(), StatusCode::BAD_REQUEST | StatusCode::NOT_FOUND);
            if is_gone && matches!(step, Step::Confirm(_)) { outdated() } else { failure }
        })?;
        check_repeated_ids(plan.resets.iter().map(|_| id.len()))?;
        plan.check_inactive()?;
        let OffsetAlteration { partition_id, to, partitions, .. } = alteration;
        let facts = (id, plan.topic_id, partition_id, to, partitions, plan.is_share, &plan.resets);
        step.check(facts)?;
        let preview = Preview::of(facts).at(plan.resets.iter().map(|it| (it.partition, it.next)));
        let api = if plan.is_share { ApiKey::AlterShareGroupOffsets } else { ApiKey::OffsetCommit };
        self.check(api, right)?;
        self.check(api, (AclOperation::Read, AclResource::Topic(topic)))?;
        if *step != Step::Preview {
            let applying = self.clone().apply_reset(plan.clone(), id.to_owned());
            run_to_completion(applying).await?;
        }
        Ok((plan, preview))
    }

    async fn apply_reset(self, plan: ResetPlan, id: String) -> Result<(), Failure> {
        let applied = plan.apply(&self.admin()).await;
        applied.map_err(|error| self.failure(error, (AclOperation::Read, AclResource::Group(&id))))
    }
}

/// Resets the committed offsets of a group in a topic.
///
/// Fails while the group has members, even with `validate_only`. Creates the group if it does not
/// exist.
#[utoipa::path(post,
    path = "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}/offsets:alter",
    operation_id = "alterConsumerGroupOffsets", tag = "Consumer groups", params(GroupPath),
    request_body = OffsetAlteration,
    responses(
        (status = 200, description = "The new offsets.", body = List<AlteredOffset>),
        Failure,
    ))]
pub async fn alter(
    at: ClusterRequest<GroupPath>,
    JsonBody(alteration): JsonBody<OffsetAlteration>,
) -> Result<Json<List<AlteredOffset>>, Failure> {
    let id = at.path.consumer_group_id.as_str();
    let topic = alteration.topic_name.as_str();
    let step = alteration.step()?;
    let (ResetPlan { resets, .. }, preview) =
        at.reset_offsets(id, &alteration, NewGroup::Consumer, &step).await?;
    let group = encode_path_segment(id);
    let data = resets.iter().map(|PartitionReset { partition: index, previous, next, .. }| {
        AlteredOffset {
            kind: "KafkaConsumerGroupOffset",
            metadata: at.resource(
                &format!("/consumer-groups/{group}/lags/{topic}/partitions/{index}"),
                &format!("/consumer-group={group}/lag={topic}/partition={index}"),
            ),
            cluster_id: at.broker.cluster_id.to_string(),
            consumer_group_id: id.to_owned(),
            topic_name: topic.to_owned(),
            partition_id: index.0,
            previous_offset: previous.map(|offset| offset.0),
            current_offset: next.0,
        }
    });
    let list = format!("/consumer-groups/{group}/offsets:alter");
    Ok(Json(
        at.list("KafkaConsumerGroupOffsetList", &list, data.collect())
            .with_preview(step.token(&preview)),
    ))
}

/// The result of resetting a share group's start offset in one partition.
#[derive(Serialize, ToSchema)]
pub struct AlteredShareOffset {
    kind: &'static str,
    metadata: ResourceMetadata,
    cluster_id: String,
    share_group_id: String,
    topic_name: String,
    partition_id: i32,
    /// The previous start offset, that of the first unprocessed record; null if the group had none.
    previous_offset: Option<i64>,
    /// The new start offset.
    current_offset: i64,
    /// The number of finished records that are delivered again, which may follow the previous
    /// start offset. It can include transaction markers, and is null if it is unknown.
    reprocessed_records: Option<i64>,
    /// The number of unfinished records that are dropped; null if it is unknown.
    skipped_records: Option<i64>,
}

/// Resets the start offsets of a share group in a topic.
///
/// Fails while the group has members, even with `validate_only`. Creates the group if it does not
/// exist.
#[utoipa::path(post,
    path = "/v3/clusters/{cluster_id}/share-groups/{share_group_id}/offsets:alter",
    operation_id = "alterShareGroupOffsets", tag = "Share groups", params(ShareGroupPath),
    request_body = OffsetAlteration,
    responses(
        (status = 200, description = "The new offsets.", body = List<AlteredShareOffset>),
        Failure,
    ))]
pub async fn alter_share(
    at: ClusterRequest<ShareGroupPath>,
    JsonBody(alteration): JsonBody<OffsetAlteration>,
) -> Result<Json<List<AlteredShareOffset>>, Failure> {
    let id = at.path.share_group_id.as_str();
    let topic = alteration.topic_name.as_str();
    let step = alteration.step()?;
    let (ResetPlan { resets, .. }, preview) =
        at.reset_offsets(id, &alteration, NewGroup::Share, &step).await?;
    let group = encode_path_segment(id);
    let data = resets.iter().map(|reset| {
        let PartitionReset { partition: index, previous, next, .. } = reset;
        AlteredShareOffset {
            kind: "KafkaShareGroupOffset",
            metadata: at.resource(
                &format!("/share-groups/{group}/lags"),
                &format!("/share-group={group}/lag={topic}/partition={index}"),
            ),
            cluster_id: at.broker.cluster_id.to_string(),
            share_group_id: id.to_owned(),
            topic_name: topic.to_owned(),
            partition_id: index.0,
            previous_offset: previous.map(|offset| offset.0),
            current_offset: next.0,
            reprocessed_records: reset.is_exact.then_some(reset.reprocessed),
            skipped_records: reset.is_exact.then_some(reset.skipped),
        }
    });
    let list = format!("/share-groups/{group}/offsets:alter");
    Ok(Json(
        at.list("KafkaShareGroupOffsetList", &list, data.collect())
            .with_preview(step.token(&preview)),
    ))
}
