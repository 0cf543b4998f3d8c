//! Configurations of groups of any kind. A group need not exist to have them.

use axum::Json;

use super::alter::{Alteration, Alterations, Altered, NewValue};
use super::describe::Config;
use super::owner::ConfigTarget;
use crate::context::body::JsonBody;
use crate::context::error::Failure;
use crate::context::path::{AnyGroupPath, ClusterRequest, GroupConfigPath};
use crate::context::resource::List;

fn group(id: &str) -> ConfigTarget {
    ConfigTarget::Group(id.to_owned())
}

/// Lists the configurations of a group.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/groups/{group_id}/configs",
    operation_id = "listGroupConfigs", tag = "Configs", params(AnyGroupPath),
    responses((status = 200, description = "Effective values.", body = List<Config>), Failure))]
pub async fn list(at: ClusterRequest<AnyGroupPath>) -> Result<Json<List<Config>>, Failure> {
    Ok(Json(at.config_list(&group(&at.path.group_id)).await?))
}

/// Changes configurations of a group: all of them or none.
#[utoipa::path(post, path = "/v3/clusters/{cluster_id}/groups/{group_id}/configs:alter",
    operation_id = "alterGroupConfigs", tag = "Configs", params(AnyGroupPath),
    request_body = Alterations,
    responses((status = 204, description = "Changed."), Failure))]
pub async fn alter(
    at: ClusterRequest<AnyGroupPath>,
    JsonBody(changes): JsonBody<Alterations>,
) -> Result<Altered, Failure> {
    at.alter(&group(&at.path.group_id), changes).await
}

/// Describes a configuration of a group.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/groups/{group_id}/configs/{name}",
    operation_id = "getGroupConfig", tag = "Configs", params(GroupConfigPath),
    responses((status = 200, description = "The effective value.", body = Config), Failure))]
pub async fn one(at: ClusterRequest<GroupConfigPath>) -> Result<Json<Config>, Failure> {
    Ok(Json(at.config(&group(&at.path.group_id), &at.path.name).await?))
}

/// Sets a configuration of a group.
#[utoipa::path(put, path = "/v3/clusters/{cluster_id}/groups/{group_id}/configs/{name}",
    operation_id = "updateGroupConfig", tag = "Configs",
    params(GroupConfigPath), request_body = NewValue,
    responses((status = 204, description = "Set."), Failure))]
pub async fn set(
    at: ClusterRequest<GroupConfigPath>,
    JsonBody(new): JsonBody<NewValue>,
) -> Result<Altered, Failure> {
    at.alter_one(&group(&at.path.group_id), Alteration::set(&at.path.name, new)).await
}

/// Resets a configuration of a group to its default.
#[utoipa::path(delete, path = "/v3/clusters/{cluster_id}/groups/{group_id}/configs/{name}",
    operation_id = "resetGroupConfig", tag = "Configs", params(GroupConfigPath),
    responses((status = 204, description = "Reset."), Failure))]
pub async fn reset(at: ClusterRequest<GroupConfigPath>) -> Result<Altered, Failure> {
    at.alter_one(&group(&at.path.group_id), Alteration::delete(&at.path.name)).await
}
