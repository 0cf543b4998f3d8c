//! The cluster resource. A node knows only its own cluster.

use axum::Json;
use serde::Serialize;
use utoipa::ToSchema;

use crate::context::error::Failure;
use crate::context::path::{ClusterPath, ClusterRequest};
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::{List, Relationship, ResourceMetadata};

/// A cluster.
#[derive(Serialize, ToSchema)]
pub struct Cluster {
    kind: &'static str,
    metadata: ResourceMetadata,
    cluster_id: String,
    /// The broker that handles administrative requests; omitted if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    controller: Option<Relationship>,
    acls: Relationship,
    brokers: Relationship,
    broker_configs: Relationship,
    consumer_groups: Relationship,
    health: Relationship,
    quorum: Relationship,
    topics: Relationship,
    partition_reassignments: Relationship,
}

impl Cluster {
    async fn of(call: &HttpRequestContext) -> Result<Self, Failure> {
        let controller = call.cluster().await?.controller;
        Ok(Self {
            kind: "KafkaCluster",
            metadata: call.resource("", ""),
            cluster_id: call.broker.cluster_id.to_string(),
            controller: controller.map(|id| call.link(&format!("/brokers/{id}"))),
            acls: call.link("/acls"),
            brokers: call.link("/brokers"),
            broker_configs: call.link("/broker-configs"),
            consumer_groups: call.link("/consumer-groups"),
            health: call.link("/health"),
            quorum: call.link("/quorum"),
            topics: call.link("/topics"),
            partition_reassignments: call.link("/topics/-/partitions/-/reassignment"),
        })
    }
}

/// Lists the clusters. The list contains only this node's own cluster.
#[utoipa::path(get, path = "/v3/clusters", operation_id = "listClusters", tag = "Clusters",
    responses((status = 200, description = "The cluster.", body = List<Cluster>), Failure))]
pub async fn list(call: HttpRequestContext) -> Result<Json<List<Cluster>>, Failure> {
    let data = vec![Cluster::of(&call).await?];
    Ok(Json(List::new("KafkaClusterList", call.clusters_url(), data)))
}

/// Describes the cluster.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}", operation_id = "getCluster",
    tag = "Clusters", params(ClusterPath),
    responses((status = 200, description = "The cluster.", body = Cluster), Failure))]
pub async fn one(at: ClusterRequest<ClusterPath>) -> Result<Json<Cluster>, Failure> {
    Ok(Json(Cluster::of(&at).await?))
}
