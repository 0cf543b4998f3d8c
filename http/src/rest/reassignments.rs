//! Partition reassignments: list, start and cancel.

use axum::Json;
use axum::http::StatusCode;
use milena_client::ClientError;
use milena_client::admin::{self, ChangedPartition, Move, TopicPartition};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::context::body::JsonBody;
use crate::context::error::Failure;
use crate::context::path::{ClusterPath, ClusterRequest, PartitionPath, TopicPath};
use crate::context::permissions::{ALTER_CLUSTER, DESCRIBE_CLUSTER};
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::{List, Relationship, ResourceMetadata};

const CANCEL_BATCH: usize = 500;

/// A partition whose replicas are being reassigned.
#[derive(Serialize, ToSchema)]
pub struct Reassignment {
    kind: &'static str,
    metadata: ResourceMetadata,
    cluster_id: String,
    topic_name: String,
    partition_id: i32,
    /// The brokers that get a replica.
    adding_replicas: Vec<i32>,
    /// The brokers that lose their replica.
    removing_replicas: Vec<i32>,
    replicas: Relationship,
}

impl Reassignment {
    fn of(call: &HttpRequestContext, moved: &admin::Reassignment) -> Self {
        let (topic, index) = (moved.topic.as_str(), moved.partition);
        let path = format!("/topics/{topic}/partitions/{index}");
        let name = format!("/topic={topic}/partition={index}/reassignment");
        let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
        Self {
            kind: "KafkaReassignment",
            metadata: call.resource(&format!("{path}/reassignment"), &name),
            cluster_id: call.broker.cluster_id.to_string(),
            topic_name: topic.to_owned(),
            partition_id: index.0,
            adding_replicas: ids(&moved.adding),
            removing_replicas: ids(&moved.removing),
            replicas: call.link(&format!("{path}/replicas")),
        }
    }
}

/// Returns the reassignments in progress, of all topics or of one.
async fn reassignments(
    at: &HttpRequestContext,
    topic: Option<&str>,
) -> Result<Vec<Reassignment>, Failure> {
    if let Some(topic) = topic {
        at.topic(topic).await?;
    }
    let all = at.admin().reassignments().await.map_err(|it| at.failure(it, DESCRIBE_CLUSTER))?;
    let wanted = all.iter().filter(|moved| topic.is_none_or(|topic| moved.topic == topic));
    Ok(wanted.map(|moved| Reassignment::of(at, moved)).collect())
}

/// Lists all reassignments in progress.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/topics/-/partitions/-/reassignment",
    operation_id = "listReassignments", tag = "Reassignments", params(ClusterPath),
    responses((status = 200, description = "The \
        reassignments.", body = List<Reassignment>), Failure))]
pub async fn list(at: ClusterRequest<ClusterPath>) -> Result<Json<List<Reassignment>>, Failure> {
    let data = reassignments(&at, None).await?;
    let path = "/topics/-/partitions/-/reassignment";
    Ok(Json(at.list("KafkaReassignmentList", path, data)))
}

/// Lists the reassignments in progress of a topic.
#[utoipa::path(get,
    path = "/v3/clusters/{cluster_id}/topics/{topic_name}/partitions/-/reassignment",
    operation_id = "listTopicReassignments", tag = "Reassignments", params(TopicPath),
    responses((status = 200, description = "The \
        reassignments.", body = List<Reassignment>), Failure))]
pub async fn of_topic(at: ClusterRequest<TopicPath>) -> Result<Json<List<Reassignment>>, Failure> {
    let name = at.path.topic_name.as_str();
    let data = reassignments(&at, Some(name)).await?;
    let path = format!("/topics/{name}/partitions/-/reassignment");
    Ok(Json(at.list("KafkaReassignmentList", &path, data)))
}

/// The replicas that a partition should have.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewReassignment {
    /// The brokers, the preferred leader first.
    #[schema(example = json!([1, 2, 3]))]
    replicas: Vec<i32>,
}

impl HttpRequestContext {
    /// Cancels the reassignments of partitions. Those that have already completed are left as they
    /// are.
    pub async fn cancel_reassignments(&self, partitions: &[TopicPartition]) -> Result<(), Failure> {
        let is_complete = |(.., result): &ChangedPartition| {
            result.as_ref().is_err_and(|it| it.code == ErrorCode::NO_REASSIGNMENT_IN_PROGRESS)
        };
        for batch in partitions.chunks(CANCEL_BATCH) {
            let mut results = self.admin().cancel_reassignments_of(batch).await;
            results.iter_mut().for_each(|results| results.retain(|it| !is_complete(it)));
            check_accepted(self, results)?;
        }
        Ok(())
    }
}

fn check_accepted(
    at: &HttpRequestContext,
    results: Result<Vec<ChangedPartition>, ClientError>,
) -> Result<StatusCode, Failure> {
    for (.., result) in results.map_err(|error| at.failure(error, ALTER_CLUSTER))? {
        result.map_err(|refused| at.rejection(refused, ALTER_CLUSTER))?;
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Starts reassigning the replicas of a partition to other brokers.
///
/// The reassignment continues after the response, and completes when the new replicas are in sync.
#[utoipa::path(put,
    path = "/v3/clusters/{cluster_id}/topics/{topic_name}/partitions/{partition_id}/reassignment",
    operation_id = "alterReassignment", tag = "Reassignments", params(PartitionPath),
    request_body = NewReassignment,
    responses((status = 204, description = "Started."), Failure))]
pub async fn alter(
    at: ClusterRequest<PartitionPath>,
    JsonBody(new): JsonBody<NewReassignment>,
) -> Result<StatusCode, Failure> {
    let moved = Move {
        topic: at.path.topic_name.clone(),
        partition: PartitionIndex(at.path.partition_id),
        replicas: new.replicas.into_iter().map(NodeId).collect(),
    };
    let results = at.admin().reassign(&[moved]).await;
    check_accepted(&at, results)
}

/// Cancels the reassignment of a partition: its replicas stay where they were.
#[utoipa::path(delete,
    path = "/v3/clusters/{cluster_id}/topics/{topic_name}/partitions/{partition_id}/reassignment",
    operation_id = "cancelReassignment", tag = "Reassignments", params(PartitionPath),
    responses((status = 204, description = "Cancelled."), Failure))]
pub async fn cancel(at: ClusterRequest<PartitionPath>) -> Result<StatusCode, Failure> {
    let partition = (at.path.topic_name.clone(), PartitionIndex(at.path.partition_id));
    let results = at.admin().cancel_reassignments_of(&[partition]).await;
    check_accepted(&at, results)
}

/// Describes the reassignment of a partition.
#[utoipa::path(get,
    path = "/v3/clusters/{cluster_id}/topics/{topic_name}/partitions/{partition_id}/reassignment",
    operation_id = "getReassignment", tag = "Reassignments", params(PartitionPath),
    responses((status = 200, description = "The reassignments.", body = Reassignment), Failure))]
pub async fn of_partition(
    at: ClusterRequest<PartitionPath>,
) -> Result<Json<Reassignment>, Failure> {
    let PartitionPath { topic_name: name, partition_id: index, .. } = &at.path;
    let moved = reassignments(&at, Some(name)).await?;
    let missing = || Failure::not_found(format!("{name}-{index} is not being reassigned"));
    Ok(Json(moved.into_iter().find(|moved| moved.partition_id == *index).ok_or_else(missing)?))
}
