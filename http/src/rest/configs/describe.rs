//! Configurations in responses.

use milena_cluster::configs::ConfigValueSource;
use milena_protocol::api::describe_configs::{
    DescribeConfigsConfig, DescribeConfigsRequest, DescribeConfigsResource,
};
use milena_protocol::codec::Text;
use milena_protocol::ids::NodeId;
use serde::Serialize;
use utoipa::ToSchema;

use super::owner::ConfigTarget;
use crate::context::error::Failure;
use crate::context::forwarding::VersionedRequest;
use crate::context::request_context::HttpRequestContext;
use crate::context::resource::{List, ResourceMetadata};
use milena_broker::handlers::describe_configs;
use milena_broker::security::{AclOperation, AclResource};
use milena_broker::telemetry::observations::is_observation;

/// A configuration: the effective value and its source.
#[derive(Debug, Serialize, ToSchema)]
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
#[derive(Debug, Serialize, ToSchema)]
pub struct Synonym {
    name: String,
    value: Option<String>,
    source: &'static str,
}

/// Returns the name of a source, as used in responses.
#[must_use]
pub fn source_name(number: i8) -> &'static str {
    const NAMES: [(ConfigValueSource, &str); 6] = [
        (ConfigValueSource::Topic, "DYNAMIC_TOPIC_CONFIG"),
        (ConfigValueSource::DynamicBroker, "DYNAMIC_BROKER_CONFIG"),
        (ConfigValueSource::DynamicDefaultBroker, "DYNAMIC_DEFAULT_BROKER_CONFIG"),
        (ConfigValueSource::StaticBroker, "STATIC_BROKER_CONFIG"),
        (ConfigValueSource::Default, "DEFAULT_CONFIG"),
        (ConfigValueSource::Group, "DYNAMIC_GROUP_CONFIG"),
    ];
    let known = NAMES.into_iter().find(|(source, _)| *source as i8 == number);
    known.map_or("UNKNOWN", |(_, name)| name)
}

impl Config {
    /// Converts a configuration from Kafka's form.
    #[must_use]
    pub fn of(
        call: &HttpRequestContext,
        owner: &ConfigTarget,
        config: DescribeConfigsConfig,
    ) -> Self {
        let name = config.name.as_str();
        let (topic_name, broker_id, config_type) = match owner {
            ConfigTarget::Topic(topic) => (Some(topic.clone()), None, None),
            ConfigTarget::Broker(id) => (None, Some(*id), None),
            ConfigTarget::AllBrokers => (None, None, Some("BROKER")),
        };
        let path = format!("{}/{name}", owner.path());
        Self {
            kind: owner.kind(),
            metadata: call.resource(&path, &owner.config_name(name)),
            cluster_id: call.broker.cluster_id.to_string(),
            topic_name,
            broker_id,
            config_type,
            name: name.to_owned(),
            value: config.value.map(|value| value.to_string()),
            is_default: config.config_source == ConfigValueSource::Default as i8,
            is_read_only: config.read_only,
            is_sensitive: config.is_sensitive,
            source: source_name(config.config_source),
            synonyms: config
                .synonyms
                .iter()
                .map(|synonym| Synonym {
                    name: synonym.name.to_string(),
                    value: synonym.value.as_ref().map(ToString::to_string),
                    source: source_name(synonym.source),
                })
                .collect(),
        }
    }
}

impl HttpRequestContext {
    /// Describes the configurations of a resource with Kafka's DescribeConfigs: all, or one.
    ///
    /// # Errors
    /// If the caller is not authorized, or the broker does not respond.
    pub async fn describe(
        &self,
        owner: &ConfigTarget,
        only: Option<&str>,
    ) -> Result<Vec<DescribeConfigsConfig>, Failure> {
        let request = DescribeConfigsRequest {
            resources: vec![DescribeConfigsResource {
                resource_type: owner.resource_type(),
                resource_name: owner.resource_name().into(),
                configuration_keys: only.map(|name| vec![Text::from(name)]),
            }],
            include_synonyms: true,
            include_documentation: false,
        };
        // Only the broker itself knows its configuration file.
        let to = match owner {
            ConfigTarget::Broker(id) => NodeId(*id),
            ConfigTarget::Topic(_) | ConfigTarget::AllBrokers => self.broker.node_id,
        };
        let right = (AclOperation::DescribeConfigs, AclResource::Cluster);
        let response = self.send_to_broker(
            to,
            right,
            VersionedRequest::newest(request),
            describe_configs::handle,
        );
        let response = response.await?;
        let result = response.results.into_iter().next();
        let result = result.ok_or_else(|| Failure::not_found("nothing was described"))?;
        let right = (AclOperation::DescribeConfigs, owner.acl_resource());
        self.check_answer(result.error_code, result.error_message.as_ref(), right)?;
        Ok(result.configs)
    }

    /// Returns all configurations of a resource.
    pub(super) async fn configs(&self, owner: &ConfigTarget) -> Result<Vec<Config>, Failure> {
        let described = self.describe(owner, None).await?;
        Ok(described.into_iter().map(|config| Config::of(self, owner, config)).collect())
    }

    /// Returns all configurations of a resource as a list resource.
    pub(super) async fn config_list(&self, owner: &ConfigTarget) -> Result<List<Config>, Failure> {
        let data = self.configs(owner).await?;
        Ok(self.list(owner.list_kind(), &owner.path(), data))
    }

    /// Returns one configuration of a resource.
    pub(super) async fn config(&self, owner: &ConfigTarget, name: &str) -> Result<Config, Failure> {
        // Another broker would return its observations as this node may see them.
        if is_observation(name) {
            return Err(config_not_found(owner, name));
        }
        let found = self.describe(owner, Some(name)).await?.into_iter().next();
        let config = found.ok_or_else(|| config_not_found(owner, name))?;
        Ok(Config::of(self, owner, config))
    }
}

/// Returns the failure for a configuration that does not exist.
pub(super) fn config_not_found(owner: &ConfigTarget, name: &str) -> Failure {
    Failure::not_found(format!("there is no configuration {name} of {}", owner.in_words()))
}
