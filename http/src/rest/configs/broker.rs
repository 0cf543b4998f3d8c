//! Configurations of individual brokers.

use axum::Json;
use futures_util::future::try_join_all;

use super::alter::{Alteration, Alterations, Altered, NewValue};
use super::describe::Config;
use super::owner::ConfigTarget;
use crate::context::body::JsonBody;
use crate::context::error::Failure;
use crate::context::path::{BrokerConfigPath, BrokerPath, ClusterPath, ClusterRequest};
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::List;
use crate::rest::brokers;

async fn broker(call: &HttpRequestContext, id: i32) -> Result<ConfigTarget, Failure> {
    let there = call.cluster().await?.brokers.iter().any(|broker| broker.node_id.0 == id);
    if there { Ok(ConfigTarget::Broker(id)) } else { Err(brokers::broker_not_found(id)) }
}

/// Lists the configurations of a broker.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/brokers/{broker_id}/configs",
    operation_id = "listBrokerConfigs", tag = "Configs", params(BrokerPath),
    responses((status = 200, description = "Effective values.", body = List<Config>), Failure))]
pub async fn list(at: ClusterRequest<BrokerPath>) -> Result<Json<List<Config>>, Failure> {
    let owner = broker(&at, at.path.broker_id).await?;
    Ok(Json(at.config_list(&owner).await?))
}

/// Changes configurations of a broker: all of them or none.
#[utoipa::path(post, path = "/v3/clusters/{cluster_id}/brokers/{broker_id}/configs:alter",
    operation_id = "alterBrokerConfigs", tag = "Configs", params(BrokerPath),
    request_body = Alterations,
    responses((status = 204, description = "Changed.", headers(("Warning" = String,
        description = "Names a change that can delete records, or an implausible value."))),
        Failure))]
pub async fn alter(
    at: ClusterRequest<BrokerPath>,
    JsonBody(changes): JsonBody<Alterations>,
) -> Result<Altered, Failure> {
    let owner = broker(&at, at.path.broker_id).await?;
    at.alter(&owner, changes).await
}

/// Describes a configuration of a broker.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/brokers/{broker_id}/configs/{name}",
    operation_id = "getBrokerConfig", tag = "Configs", params(BrokerConfigPath),
    responses((status = 200, description = "The effective value.", body = Config), Failure))]
pub async fn one(at: ClusterRequest<BrokerConfigPath>) -> Result<Json<Config>, Failure> {
    let owner = broker(&at, at.path.broker_id).await?;
    Ok(Json(at.config(&owner, &at.path.name).await?))
}

/// Sets a configuration of a broker.
#[utoipa::path(put, path = "/v3/clusters/{cluster_id}/brokers/{broker_id}/configs/{name}",
    operation_id = "updateBrokerConfig", tag = "Configs",
    params(BrokerConfigPath), request_body = NewValue,
    responses((status = 204, description = "Set.", headers(("Warning" = String,
        description = "Names a change that can delete records, or an implausible value."))),
        Failure))]
pub async fn set(
    at: ClusterRequest<BrokerConfigPath>,
    JsonBody(new): JsonBody<NewValue>,
) -> Result<Altered, Failure> {
    let owner = broker(&at, at.path.broker_id).await?;
    at.alter_one(&owner, Alteration::set(&at.path.name, new)).await
}

/// Resets a configuration of a broker to its default.
#[utoipa::path(delete, path = "/v3/clusters/{cluster_id}/brokers/{broker_id}/configs/{name}",
    operation_id = "resetBrokerConfig", tag = "Configs", params(BrokerConfigPath),
    responses((status = 204, description = "Reset.", headers(("Warning" = String,
        description = "Names a change that can delete records, or an implausible value."))),
        Failure))]
pub async fn reset(at: ClusterRequest<BrokerConfigPath>) -> Result<Altered, Failure> {
    let owner = broker(&at, at.path.broker_id).await?;
    at.alter_one(&owner, Alteration::delete(&at.path.name)).await
}

/// Lists the configurations of every live broker.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/brokers/-/configs",
    operation_id = "listAllBrokersConfigs", tag = "Configs", params(ClusterPath),
    responses((status = 200, description = "Effective values.", body = List<Config>), Failure))]
pub async fn list_all(at: ClusterRequest<ClusterPath>) -> Result<Json<List<Config>>, Failure> {
    let brokers = at.cluster().await?.brokers.into_iter();
    let asked = brokers.map(|broker| {
        let call = &at;
        async move { call.configs(&ConfigTarget::Broker(broker.node_id.0)).await }
    });
    let data = try_join_all(asked).await?.into_iter().flatten().collect();
    Ok(Json(at.list("KafkaBrokerConfigList", "/brokers/-/configs", data)))
}
