//! Partition reassignments: list, start and cancel.

use axum::Json;
use axum::http::StatusCode;
use milena_protocol::api::alter_partition_reassignments::{
    AlterPartitionReassignmentsPartition, AlterPartitionReassignmentsPartitionResponse,
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsTopic,
};
use milena_protocol::api::list_partition_reassignments::{
    ListPartitionReassignmentsPartitionResponse, ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsTopic,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::context::body::JsonBody;
use crate::context::error::Failure;
use crate::context::path::{ClusterPath, ClusterRequest, PartitionPath, TopicPath};
use crate::context::permissions::Right;
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::{List, Relationship, ResourceMetadata};
use milena_broker::handlers::{controller_decision, list_partition_reassignments};
use milena_broker::security::{AclOperation, AclResource};

/// The permission to reassign partitions.
const ALTER: Right<'_> = (AclOperation::Alter, AclResource::Cluster);
/// Time limit for the request, in milliseconds.
const TIMEOUT_MS: i32 = 30_000;

/// A partition whose replicas are being reassigned.
#[derive(Debug, Serialize, ToSchema)]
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
    fn of(
        call: &HttpRequestContext,
        topic: &str,
        moved: &ListPartitionReassignmentsPartitionResponse,
    ) -> Self {
        let index = moved.partition_index;
        let path = format!("/topics/{topic}/partitions/{index}");
        let name = format!("/topic={topic}/partition={index}/reassignment");
        let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
        Self {
            kind: "KafkaReassignment",
            metadata: call.resource(&format!("{path}/reassignment"), &name),
            cluster_id: call.broker.cluster_id.to_string(),
            topic_name: topic.to_owned(),
            partition_id: index.0,
            adding_replicas: ids(&moved.adding_replicas),
            removing_replicas: ids(&moved.removing_replicas),
            replicas: call.link(&format!("{path}/replicas")),
        }
    }
}

impl HttpRequestContext {
    /// Returns the reassignments in progress, for all topics or for some partitions of one topic.
    async fn reassignments(
        &self,
        only: Option<(&str, Vec<PartitionIndex>)>,
    ) -> Result<Vec<Reassignment>, Failure> {
        let topics = only.map(|(name, partition_indexes)| {
            vec![ListPartitionReassignmentsTopic { name: name.into(), partition_indexes }]
        });
        let request = ListPartitionReassignmentsRequest { timeout_ms: TIMEOUT_MS, topics };
        let context = self.context::<ListPartitionReassignmentsRequest>();
        let broker = self.broker.clone();
        let response = list_partition_reassignments::handle(broker, context, request).await;
        let right = (AclOperation::Describe, AclResource::Cluster);
        self.check_answer(response.error_code, response.error_message.as_ref(), right)?;
        let moved = response.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|moved| Reassignment::of(self, &topic.name, moved))
        });
        Ok(moved.collect())
    }
}

/// Lists all reassignments in progress.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/topics/-/partitions/-/reassignment",
    operation_id = "listReassignments", tag = "Reassignments", params(ClusterPath),
    responses((status = 200, description = "The moves.", body = List<Reassignment>), Failure))]
pub async fn list(at: ClusterRequest<ClusterPath>) -> Result<Json<List<Reassignment>>, Failure> {
    let data = at.reassignments(None).await?;
    let path = "/topics/-/partitions/-/reassignment";
    Ok(Json(at.list("KafkaReassignmentList", path, data)))
}

/// Lists the reassignments in progress of a topic.
#[utoipa::path(get,
    path = "/v3/clusters/{cluster_id}/topics/{topic_name}/partitions/-/reassignment",
    operation_id = "listTopicReassignments", tag = "Reassignments", params(TopicPath),
    responses((status = 200, description = "The moves.", body = List<Reassignment>), Failure))]
pub async fn of_topic(at: ClusterRequest<TopicPath>) -> Result<Json<List<Reassignment>>, Failure> {
    let name = at.path.topic_name.as_str();
    let topic = at.topic(name).await?;
    let all = topic.partitions.iter().map(|partition| partition.partition_index).collect();
    let data = at.reassignments(Some((name, all))).await?;
    let path = format!("/topics/{name}/partitions/-/reassignment");
    Ok(Json(at.list("KafkaReassignmentList", &path, data)))
}

/// The replicas that a partition should have.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewReassignment {
    /// The brokers, the preferred leader first.
    #[schema(example = json!([1, 2, 3]))]
    replicas: Vec<i32>,
}

impl HttpRequestContext {
    /// Starts a reassignment, or cancels it with `None`.
    async fn reassign(
        &self,
        path: &PartitionPath,
        replicas: Option<Vec<NodeId>>,
    ) -> Result<StatusCode, Failure> {
        let partition_index = PartitionIndex(path.partition_id);
        let topic = AlterPartitionReassignmentsTopic {
            name: path.topic_name.as_str().into(),
            partitions: vec![AlterPartitionReassignmentsPartition { partition_index, replicas }],
        };
        for one in self.alter_reassignments(vec![topic]).await? {
            self.check_answer(one.error_code, one.error_message.as_ref(), ALTER)?;
        }
        Ok(StatusCode::NO_CONTENT)
    }

    /// Cancels the reassignments of partitions. Those that have already completed are left as they
    /// are.
    ///
    /// # Errors
    /// If the caller is not authorized, or the controller rejects the request.
    pub async fn cancel_reassignments(
        &self,
        partitions: &[(String, PartitionIndex)],
    ) -> Result<(), Failure> {
        let topics = partitions.chunk_by(|one, other| one.0 == other.0).map(|chunk| {
            let cancelled = chunk.iter().map(|(_, index)| AlterPartitionReassignmentsPartition {
                partition_index: *index,
                replicas: None,
            });
            AlterPartitionReassignmentsTopic {
                name: chunk.first().map(|place| place.0.as_str().into()).unwrap_or_default(),
                partitions: cancelled.collect(),
            }
        });
        for one in self.alter_reassignments(topics.collect()).await? {
            if one.error_code != ErrorCode::NO_REASSIGNMENT_IN_PROGRESS {
                self.check_answer(one.error_code, one.error_message.as_ref(), ALTER)?;
            }
        }
        Ok(())
    }

    async fn alter_reassignments(
        &self,
        topics: Vec<AlterPartitionReassignmentsTopic>,
    ) -> Result<Vec<AlterPartitionReassignmentsPartitionResponse>, Failure> {
        let request = AlterPartitionReassignmentsRequest {
            timeout_ms: TIMEOUT_MS,
            allow_replication_factor_change: true,
            topics,
        };
        let context = self.context::<AlterPartitionReassignmentsRequest>();
        let response =
            controller_decision::handle_client_request(self.broker.clone(), context, request).await;
        self.check_answer(response.error_code, response.error_message.as_ref(), ALTER)?;
        Ok(response.responses.into_iter().flat_map(|topic| topic.partitions).collect())
    }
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
    at.reassign(&at.path, Some(new.replicas.into_iter().map(NodeId).collect())).await
}

/// Cancels the reassignment of a partition: its replicas stay where they were.
#[utoipa::path(delete,
    path = "/v3/clusters/{cluster_id}/topics/{topic_name}/partitions/{partition_id}/reassignment",
    operation_id = "cancelReassignment", tag = "Reassignments", params(PartitionPath),
    responses((status = 204, description = "Cancelled."), Failure))]
pub async fn cancel(at: ClusterRequest<PartitionPath>) -> Result<StatusCode, Failure> {
    at.reassign(&at.path, None).await
}

/// Describes the reassignment of a partition.
#[utoipa::path(get,
    path = "/v3/clusters/{cluster_id}/topics/{topic_name}/partitions/{partition_id}/reassignment",
    operation_id = "getReassignment", tag = "Reassignments", params(PartitionPath),
    responses((status = 200, description = "The moves.", body = Reassignment), Failure))]
pub async fn of_partition(
    at: ClusterRequest<PartitionPath>,
) -> Result<Json<Reassignment>, Failure> {
    let PartitionPath { topic_name: name, partition_id: index, .. } = &at.path;
    at.topic(name).await?;
    let moved = at.reassignments(Some((name, vec![PartitionIndex(*index)]))).await?;
    let missing = || Failure::not_found(format!("{name}-{index} is not being reassigned"));
    Ok(Json(moved.into_iter().next().ok_or_else(missing)?))
}
