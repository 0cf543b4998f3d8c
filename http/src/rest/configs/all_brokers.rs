//! Cluster-wide broker configurations, which apply to each broker without an override of its own.

use axum::Json;

use super::alter::{Alteration, Alterations, Altered, NewValue};
use super::describe::Config;
use super::owner::ConfigTarget;
use crate::context::body::JsonBody;
use crate::context::error::Failure;
use crate::context::path::{ClusterConfigPath, ClusterPath, ClusterRequest};
use crate::context::resource::List;

/// Lists the cluster-wide broker configurations.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/broker-configs",
    operation_id = "listClusterConfigs", tag = "Configs", params(ClusterPath),
    responses((status = 200, description = "Effective values.", body = List<Config>), Failure))]
pub async fn list(at: ClusterRequest<ClusterPath>) -> Result<Json<List<Config>>, Failure> {
    Ok(Json(at.config_list(&ConfigTarget::AllBrokers).await?))
}

/// Changes cluster-wide broker configurations: all of them or none.
#[utoipa::path(post, path = "/v3/clusters/{cluster_id}/broker-configs:alter",
    operation_id = "alterClusterConfigs", tag = "Configs", params(ClusterPath),
    request_body = Alterations,
    responses((status = 204, description = "Changed.", headers(("Warning" = String,
        description = "Names a change that can delete records, or an implausible value."))),
        Failure))]
pub async fn alter(
    at: ClusterRequest<ClusterPath>,
    JsonBody(changes): JsonBody<Alterations>,
) -> Result<Altered, Failure> {
    at.alter(&ConfigTarget::AllBrokers, changes).await
}

/// Describes a cluster-wide broker configuration.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/broker-configs/{name}",
    operation_id = "getClusterConfig", tag = "Configs", params(ClusterConfigPath),
    responses((status = 200, description = "The effective value.", body = Config), Failure))]
pub async fn one(at: ClusterRequest<ClusterConfigPath>) -> Result<Json<Config>, Failure> {
    Ok(Json(at.config(&ConfigTarget::AllBrokers, &at.path.name).await?))
}

/// Sets a cluster-wide broker configuration.
#[utoipa::path(put, path = "/v3/clusters/{cluster_id}/broker-configs/{name}",
    operation_id = "updateClusterConfig", tag = "Configs",
    params(ClusterConfigPath), request_body = NewValue,
    responses((status = 204, description = "Set.", headers(("Warning" = String,
        description = "Names a change that can delete records, or an implausible value."))),
        Failure))]
pub async fn set(
    at: ClusterRequest<ClusterConfigPath>,
    JsonBody(new): JsonBody<NewValue>,
) -> Result<Altered, Failure> {
    at.alter_one(&ConfigTarget::AllBrokers, Alteration::set(&at.path.name, new)).await
}

/// Resets a cluster-wide broker configuration to its default.
#[utoipa::path(delete, path = "/v3/clusters/{cluster_id}/broker-configs/{name}",
    operation_id = "resetClusterConfig", tag = "Configs", params(ClusterConfigPath),
    responses((status = 204, description = "Reset.", headers(("Warning" = String,
        description = "Names a change that can delete records, or an implausible value."))),
        Failure))]
pub async fn reset(at: ClusterRequest<ClusterConfigPath>) -> Result<Altered, Failure> {
    at.alter_one(&ConfigTarget::AllBrokers, Alteration::delete(&at.path.name)).await
}
