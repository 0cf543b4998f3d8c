//! Configurations of topics.

use axum::Json;
use axum::response::Response;
use futures_util::stream::{self, StreamExt};
use milena_broker::access::{AclOperation, AclResource};
use milena_client::admin::NewTopic;
use milena_runtime::system::entropy::new_uuid;

use super::alter::{Alteration, Alterations, Altered, NewValue};
use super::describe::Config;
use super::owner::ConfigTarget;
use crate::context::body::JsonBody;
use crate::context::error::Failure;
use crate::context::path::{ClusterPath, ClusterRequest, TopicConfigPath, TopicPath};
use crate::context::resource::List;

fn topic(name: &str) -> ConfigTarget {
    ConfigTarget::Topic(name.to_owned())
}

/// Lists the configurations of a topic.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/topics/{topic_name}/configs",
    operation_id = "listTopicConfigs", tag = "Configs", params(TopicPath),
    responses((status = 200, description = "Effective values.", body = List<Config>), Failure))]
pub async fn list(at: ClusterRequest<TopicPath>) -> Result<Json<List<Config>>, Failure> {
    Ok(Json(at.config_list(&topic(&at.path.topic_name)).await?))
}

/// Changes configurations of a topic: all of them or none.
#[utoipa::path(post, path = "/v3/clusters/{cluster_id}/topics/{topic_name}/configs:alter",
    operation_id = "alterTopicConfigs", tag = "Configs", params(TopicPath),
    request_body = Alterations,
    responses((status = 204, description = "Changed.", headers(("Warning" = String,
        description = "Names a change that can delete records, or an implausible value."))),
        Failure))]
pub async fn alter(
    at: ClusterRequest<TopicPath>,
    JsonBody(changes): JsonBody<Alterations>,
) -> Result<Altered, Failure> {
    at.alter(&topic(&at.path.topic_name), changes).await
}

/// Describes a configuration of a topic.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/topics/{topic_name}/configs/{name}",
    operation_id = "getTopicConfig", tag = "Configs", params(TopicConfigPath),
    responses((status = 200, description = "The effective value.", body = Config), Failure))]
pub async fn one(at: ClusterRequest<TopicConfigPath>) -> Result<Json<Config>, Failure> {
    Ok(Json(at.config(&topic(&at.path.topic_name), &at.path.name).await?))
}

/// Sets a configuration of a topic.
#[utoipa::path(put, path = "/v3/clusters/{cluster_id}/topics/{topic_name}/configs/{name}",
    operation_id = "updateTopicConfig", tag = "Configs",
    params(TopicConfigPath), request_body = NewValue,
    responses((status = 204, description = "Set.", headers(("Warning" = String,
        description = "Names a change that can delete records, or an implausible value."))),
        Failure))]
pub async fn set(
    at: ClusterRequest<TopicConfigPath>,
    JsonBody(new): JsonBody<NewValue>,
) -> Result<Altered, Failure> {
    at.alter_one(&topic(&at.path.topic_name), Alteration::set(&at.path.name, new)).await
}

/// Resets a configuration of a topic to its default.
#[utoipa::path(delete, path = "/v3/clusters/{cluster_id}/topics/{topic_name}/configs/{name}",
    operation_id = "resetTopicConfig", tag = "Configs", params(TopicConfigPath),
    responses((status = 204, description = "Reset.", headers(("Warning" = String,
        description = "Names a change that can delete records, or an implausible value."))),
        Failure))]
pub async fn reset(at: ClusterRequest<TopicConfigPath>) -> Result<Altered, Failure> {
    at.alter_one(&topic(&at.path.topic_name), Alteration::delete(&at.path.name)).await
}

/// Lists the configurations of all topics.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/topics/-/configs",
    operation_id = "listAllTopicsConfigs", tag = "Configs", params(ClusterPath),
    responses((status = 200, description = "Effective values.", body = List<Config>), Failure))]
pub async fn list_all(at: ClusterRequest<ClusterPath>) -> Response {
    let names: Vec<_> = at.topics().await.into_iter().filter_map(|topic| topic.name).collect();
    let list = at.list::<Config>("KafkaTopicConfigList", "/topics/-/configs", Vec::new());
    let parts = stream::iter(names).then(move |name| {
        let call = at.clone();
        // Omit topics that have since been deleted or that the caller may not describe.
        async move { call.configs(&topic(&name)).await.unwrap_or_default() }
    });
    list.into_streaming_response(parts)
}

/// Lists the configurations that a topic would have without overrides.
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}/topics/{topic_name}/default-configs",
    operation_id = "listTopicDefaultConfigs", tag = "Configs", params(TopicPath),
    responses((status = 200, description = "Defaults.", body = List<Config>), Failure))]
pub async fn list_defaults(at: ClusterRequest<TopicPath>) -> Result<Json<List<Config>>, Failure> {
    let owner = topic(&at.path.topic_name);
    let exists = at.topic(&at.path.topic_name).await.is_ok();
    // The defaults do not depend on the name, and validation rejects the name of an existing topic.
    let name = if exists { new_uuid().to_string() } else { at.path.topic_name.clone() };
    let right = (AclOperation::Create, AclResource::Topic(&name));
    let described = at.admin().new_topic_configs(NewTopic::new(&name)).await;
    let described = described.map_err(|error| at.failure(error, right))?.into_iter();
    let data = described.map(|config| Config::of(&at, &owner, config, Vec::new())).collect();
    let path = format!("/topics/{}/default-configs", at.path.topic_name);
    Ok(Json(at.list("KafkaTopicConfigList", &path, data)))
}
