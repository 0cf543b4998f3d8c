//! Routes for monitoring: the last hour of metrics, disks and repairs, and reassignment progress.

use axum::Json;
use milena_broker::access::{AclOperation, AclResource, RequestedApi};
use milena_protocol::ids::NodeId;
use milena_reports::health::RESPONSE_TIMEOUT;
use milena_reports::history::TimeSeries;
use serde::Serialize;
use utoipa::ToSchema;

use crate::context::error::Failure;
use crate::context::path::{BrokerPath, ClusterPath, ClusterRequest, GroupPath, TopicPath};
use crate::context::permissions::DESCRIBE_CLUSTER;
use crate::context::resource::List;
use crate::monitoring::storage::ClusterStorage;

/// The progress of a partition reassignment.
#[derive(Serialize, ToSchema)]
pub struct ReassignmentProgress {
    /// The topic's name.
    topic_name: String,
    /// The partition's index.
    partition_id: i32,
    /// The brokers that receive a replica.
    adding_replicas: Vec<i32>,
    /// The brokers that lose their replica once the new ones are in sync.
    removing_replicas: Vec<i32>,
    /// The bytes copied so far; null if a broker does not respond.
    copied_bytes: Option<i64>,
    /// The bytes to copy in all; null if a broker does not respond.
    total_bytes: Option<i64>,
    /// The speed since the previous request; null for the first one.
    bytes_per_second: Option<f64>,
    /// The remaining time at that speed; null if the copy makes no progress.
    remaining_seconds: Option<u64>,
    /// What it waits for, for display; null if it is about to complete, or that is not known.
    wait_reason: Option<String>,
    /// Whether that reason is a fault, rather than a usual step of a reassignment.
    is_blocked: bool,
}

/// Returns the cluster's throughput, requests, latency and errors in the last hour.
///
/// Brokers sample every ten seconds and keep the samples in memory, so a restart loses them.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/history", operation_id = "getClusterHistory",
    tag = "Clusters", params(ClusterPath),
    responses((status = 200, description = "The series.", body = TimeSeries), Failure))]
pub async fn cluster_history(
    request: ClusterRequest<ClusterPath>,
) -> Result<Json<TimeSeries>, Failure> {
    request.check(RequestedApi::Http("/v3/clusters/{cluster_id}/history"), DESCRIBE_CLUSTER)?;
    Ok(Json(request.cluster_series(RESPONSE_TIMEOUT).await))
}

/// Returns a broker's throughput, requests, latency and errors in the last hour.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/brokers/{broker_id}/history",
    operation_id = "getBrokerHistory", tag = "Brokers", params(BrokerPath),
    responses((status = 200, description = "The series.", body = TimeSeries), Failure))]
pub async fn broker_history(
    request: ClusterRequest<BrokerPath>,
) -> Result<Json<TimeSeries>, Failure> {
    let api = RequestedApi::Http("/v3/clusters/{cluster_id}/brokers/{broker_id}/history");
    request.check(api, DESCRIBE_CLUSTER)?;
    let broker = NodeId(request.path.broker_id);
    if request.broker.metadata.image().broker(broker).is_none() {
        return Err(Failure::not_found(format!("there is no broker {broker}")));
    }
    Ok(Json(request.broker_series(broker, RESPONSE_TIMEOUT).await))
}

/// Returns a topic's throughput and size in the last hour.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/topics/{topic_name}/history",
    operation_id = "getTopicHistory", tag = "Topics", params(TopicPath),
    responses((status = 200, description = "The series.", body = TimeSeries), Failure))]
pub async fn topic_history(
    request: ClusterRequest<TopicPath>,
) -> Result<Json<TimeSeries>, Failure> {
    let topic = &request.path.topic_name;
    // This fails unless the topic exists and the caller may describe it.
    request.topic(topic).await?;
    Ok(Json(request.topic_series(topic, RESPONSE_TIMEOUT).await))
}

/// Returns a group's total lag in the last hour.
///
/// This works for share groups and streams groups too. The coordinator samples every 30 seconds,
/// and the history starts again when the coordinator changes. It is empty for an unknown group.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}/history",
    operation_id = "getConsumerGroupHistory", tag = "Consumer groups", params(GroupPath),
    responses((status = 200, description = "The series.", body = TimeSeries), Failure))]
pub async fn group_history(
    request: ClusterRequest<GroupPath>,
) -> Result<Json<TimeSeries>, Failure> {
    let group = &request.path.consumer_group_id;
    let path = "/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}/history";
    request.check(RequestedApi::Http(path), (AclOperation::Describe, AclResource::Group(group)))?;
    Ok(Json(request.lag_series(group, RESPONSE_TIMEOUT).await))
}

/// Returns the disks of all brokers, and the repairs and moves in progress on them.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/storage", operation_id = "getClusterStorage",
    tag = "Clusters", params(ClusterPath),
    responses((status = 200, description = "The disks.", body = ClusterStorage), Failure))]
pub async fn storage(
    request: ClusterRequest<ClusterPath>,
) -> Result<Json<ClusterStorage>, Failure> {
    request.check(RequestedApi::Http("/v3/clusters/{cluster_id}/storage"), DESCRIBE_CLUSTER)?;
    let survey = request.query_brokers(RESPONSE_TIMEOUT).await?;
    Ok(Json(request.storage(&survey)))
}

/// Lists the partition reassignments in progress, with the bytes copied and the remaining time.
///
/// Only the first 2,000 are measured.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/reassignment-progress",
    operation_id = "listReassignmentProgress", tag = "Reassignments", params(ClusterPath),
    responses((status = 200, description = "The reassignments.",
        body = List<ReassignmentProgress>), Failure))]
pub async fn reassignment_progress(
    request: ClusterRequest<ClusterPath>,
) -> Result<Json<List<ReassignmentProgress>>, Failure> {
    let api = RequestedApi::Http("/v3/clusters/{cluster_id}/reassignment-progress");
    request.check(api, DESCRIBE_CLUSTER)?;
    let mut moving = request.moving_partitions().await;
    moving.retain(|it| request.may_see(AclResource::Topic(&it.moved.topic)));
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
    let progress = moving.into_iter().map(|it| ReassignmentProgress {
        partition_id: it.moved.partition.0,
        adding_replicas: ids(&it.moved.adding),
        removing_replicas: ids(&it.moved.removing),
        topic_name: it.moved.topic,
        copied_bytes: it.copied.map(|copied| copied.done),
        total_bytes: it.copied.map(|copied| copied.all),
        bytes_per_second: it.copied.and_then(|copied| copied.speed),
        remaining_seconds: it.copied.and_then(|it| it.time_left()).map(|left| left.as_secs()),
        is_blocked: it.wait.as_ref().is_some_and(|wait| wait.is_blocked),
        wait_reason: it.wait.map(|wait| wait.reason),
    });
    let kind = "KafkaReassignmentProgressList";
    Ok(Json(request.list(kind, "/reassignment-progress", progress.collect())))
}
