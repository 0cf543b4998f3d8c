//! Configurations in responses.

use milena_broker::access::AclOperation;
use milena_client::admin::{ConfigDetails, ConfigEntry, ConfigSource, ConfigSynonym};
use serde::Serialize;
use utoipa::ToSchema;

use super::owner::ConfigTarget;
use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::{List, ResourceMetadata};

/// A configuration: the effective value and its source.
#[derive(Serialize, ToSchema)]
pub struct Config {
    kind: &'static str,
    metadata: ResourceMetadata,
    cluster_id: String,
    /// The topic, for a topic's configuration.
    #[serde(skip_serializing_if = "Option::is_none")]
    topic_name: Option<String>,
    /// The broker, for a single broker's configuration.
    #[serde(skip_serializing_if = "Option::is_none")]
    broker_id: Option<i32>,
    /// The group, for a group's configuration.
    #[serde(skip_serializing_if = "Option::is_none")]
    group_id: Option<String>,
    /// `BROKER`, for a cluster-wide broker configuration.
    #[serde(skip_serializing_if = "Option::is_none")]
    config_type: Option<&'static str>,
    name: String,
    /// The effective value; null if there is none or it is secret.
    value: Option<String>,
    /// Whether the value is the built-in default.
    is_default: bool,
    /// Whether a change needs a restart.
    is_read_only: bool,
    is_sensitive: bool,
    source: &'static str,
    /// Every source that has a value, the effective one first.
    synonyms: Vec<Synonym>,
}

/// A source that has a value for the configuration.
#[derive(Serialize, ToSchema)]
pub struct Synonym {
    name: String,
    value: Option<String>,
    source: &'static str,
}

pub fn source_name(source: ConfigSource) -> &'static str {
    match source {
        ConfigSource::Topic => "DYNAMIC_TOPIC_CONFIG",
        ConfigSource::Broker => "DYNAMIC_BROKER_CONFIG",
        ConfigSource::AllBrokers => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        ConfigSource::Static => "STATIC_BROKER_CONFIG",
        ConfigSource::Default => "DEFAULT_CONFIG",
        ConfigSource::GROUP => "DYNAMIC_GROUP_CONFIG",
        ConfigSource::Other(_) => "UNKNOWN",
    }
}

impl Config {
    pub fn of(
        call: &HttpRequestContext,
        owner: &ConfigTarget,
        config: ConfigEntry,
        synonyms: Vec<ConfigSynonym>,
    ) -> Self {
        let (topic_name, broker_id, group_id, config_type) = match owner {
            ConfigTarget::Topic(topic) => (Some(topic.clone()), None, None, None),
            ConfigTarget::Broker(id) => (None, Some(*id), None, None),
            ConfigTarget::Group(id) => (None, None, Some(id.clone()), None),
            ConfigTarget::AllBrokers => (None, None, None, Some("BROKER")),
        };
        let path = format!("{}/{}", owner.path(), config.name);
        let synonym = |it: ConfigSynonym| Synonym {
            name: it.name,
            value: it.value,
            source: source_name(it.source),
        };
        Self {
            kind: owner.kind(),
            metadata: call.resource(&path, &owner.config_name(&config.name)),
            cluster_id: call.broker.cluster_id.to_string(),
            topic_name,
            broker_id,
            group_id,
            config_type,
            name: config.name,
            value: config.value,
            is_default: config.source == ConfigSource::Default,
            is_read_only: config.is_read_only,
            is_sensitive: config.is_sensitive,
            source: source_name(config.source),
            synonyms: synonyms.into_iter().map(synonym).collect(),
        }
    }
}

impl HttpRequestContext {
    /// Describes the configurations of a resource: all, or one.
    pub async fn describe(
        &self,
        owner: &ConfigTarget,
        only: Option<&str>,
    ) -> Result<Vec<ConfigDetails>, Failure> {
        let right = (AclOperation::DescribeConfigs, owner.acl_resource());
        let described = self.admin().config_details(&owner.resource(), only).await;
        described.map_err(|error| self.failure(error, right))
    }

    pub(super) async fn configs(&self, owner: &ConfigTarget) -> Result<Vec<Config>, Failure> {
        let described = self.describe(owner, None).await?.into_iter();
        Ok(described.map(|it| Config::of(self, owner, it.entry, it.synonyms)).collect())
    }

    pub(super) async fn config_list(&self, owner: &ConfigTarget) -> Result<List<Config>, Failure> {
        let data = self.configs(owner).await?;
        Ok(self.list(owner.list_kind(), &owner.path(), data))
    }

    pub(super) async fn config(&self, owner: &ConfigTarget, name: &str) -> Result<Config, Failure> {
        let found = self.describe(owner, Some(name)).await?.into_iter().next();
        let config = found.ok_or_else(|| config_not_found(owner, name))?;
        Ok(Config::of(self, owner, config.entry, config.synonyms))
    }
}

pub(super) fn config_not_found(owner: &ConfigTarget, name: &str) -> Failure {
    Failure::not_found(format!("there is no configuration {name} of {}", owner.resource()))
}
