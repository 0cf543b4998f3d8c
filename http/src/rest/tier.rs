//! The route for the state of tiered storage.

use axum::Json;
use futures_util::future::join_all;
use milena_broker::access::{AclResource, RequestedApi};
use milena_broker::monitoring::query_status;
use milena_reports::health::RESPONSE_TIMEOUT;
use milena_reports::tier::{TierQuery, TierReport};
use serde::Serialize;
use tokio::time::timeout;
use utoipa::ToSchema;

use crate::context::error::Failure;
use crate::context::path::{ClusterPath, ClusterRequest};
use crate::context::permissions::DESCRIBE_CLUSTER;

/// What the bucket has of the cluster.
#[derive(Serialize, ToSchema)]
pub struct TierStatus {
    /// A restore brings back everything that was committed to tiered topics before this time, in
    /// milliseconds since the epoch. It is null if that is unknown, or the bucket is damaged.
    restorable_as_of_ms: Option<i64>,
    /// The tiered topics that the caller may describe.
    topics: Vec<TieredTopicStatus>,
}

/// What the bucket has of a topic.
#[derive(Serialize, ToSchema)]
pub struct TieredTopicStatus {
    /// The topic's name.
    topic_name: String,
    /// The size of the records in the bucket.
    remote_bytes: u64,
    /// The size of the records that are not uploaded yet.
    pending_bytes: u64,
    /// How long the oldest of those has waited.
    lag_seconds: u64,
}

/// Returns the time as of which the cluster can be restored from its bucket, and the upload lag.
///
/// The cluster's health says what is failing.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/tier", operation_id = "getTierStatus",
    tag = "Clusters", params(ClusterPath),
    responses((status = 200, description = "The state.", body = TierStatus), Failure))]
pub async fn status(request: ClusterRequest<ClusterPath>) -> Result<Json<TierStatus>, Failure> {
    request.check(RequestedApi::Http("/v3/clusters/{cluster_id}/tier"), DESCRIBE_CLUSTER)?;
    let query = |node| timeout(RESPONSE_TIMEOUT, query_status(&request.broker, node, &TierQuery));
    let responses = join_all(request.live_brokers().into_iter().map(query)).await;
    let reports = responses.into_iter().map(|response| response.ok()?.ok()?);
    let report = TierReport::sum(reports).unwrap_or_default();
    let seen = report.topics.into_iter().filter(|it| request.may_see(AclResource::Topic(&it.0)));
    let topics = seen.map(|(topic_name, topic)| TieredTopicStatus {
        topic_name,
        remote_bytes: topic.remote_bytes,
        pending_bytes: topic.pending_bytes,
        lag_seconds: topic.lag_seconds,
    });
    Ok(Json(TierStatus {
        restorable_as_of_ms: report.restorable_as_of_ms,
        topics: topics.collect(),
    }))
}
