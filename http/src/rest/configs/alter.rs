//! Changes of configurations.

use axum::http::StatusCode;
use milena_protocol::api::incremental_alter_configs::{
    IncrementalAlterConfigsConfig, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResource,
};
use serde::Deserialize;
use utoipa::ToSchema;

use super::describe::config_not_found;
use super::owner::ConfigTarget;
use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;
use milena_broker::handlers::incremental_alter_configs;
use milena_broker::security::AclOperation;

/// Configuration changes, which are applied atomically.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Alterations {
    data: Vec<Alteration>,
    /// Validate the changes without applying them.
    #[serde(default)]
    validate_only: bool,
}

/// A change of one configuration.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Alteration {
    /// The name of the configuration.
    #[schema(example = "retention.ms")]
    name: String,
    /// Its new value.
    #[schema(example = "86400000")]
    value: Option<String>,
    /// The operation; `SET` by default.
    operation: Option<Verb>,
}

/// The operation on a configuration. The numbers are those of Kafka's protocol.
#[derive(Clone, Copy, Debug, Default, Deserialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
pub enum Verb {
    /// Set the value.
    #[default]
    Set = 0,
    /// Remove the value, so that the default applies.
    Delete = 1,
    /// Append to a list.
    Append = 2,
    /// Remove from a list.
    Subtract = 3,
}

/// A new value.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewValue {
    #[schema(example = "86400000")]
    pub value: Option<String>,
}

impl Alteration {
    /// Creates a change that sets a value.
    pub fn set(name: &str, new: NewValue) -> Self {
        Self { name: name.to_owned(), value: new.value, operation: Some(Verb::Set) }
    }

    /// Creates a change that removes the value.
    #[must_use]
    pub fn delete(name: &str) -> Self {
        Self { name: name.to_owned(), value: None, operation: Some(Verb::Delete) }
    }

    fn into_request(self) -> IncrementalAlterConfigsConfig {
        IncrementalAlterConfigsConfig {
            name: self.name.into(),
            config_operation: self.operation.unwrap_or_default() as i8,
            value: self.value.map(Into::into),
        }
    }
}

impl HttpRequestContext {
    /// Applies one change.
    ///
    /// # Errors
    /// As [`HttpRequestContext::alter`].
    pub async fn alter_one(
        &self,
        owner: &ConfigTarget,
        change: Alteration,
    ) -> Result<StatusCode, Failure> {
        self.alter(owner, Alterations { data: vec![change], validate_only: false }).await
    }

    /// Applies several changes.
    ///
    /// An unknown configuration returns 404, as in Confluent's API. A cluster-wide broker
    /// configuration exists only while it is set.
    pub(super) async fn alter(
        &self,
        owner: &ConfigTarget,
        changes: Alterations,
    ) -> Result<StatusCode, Failure> {
        if *owner != ConfigTarget::AllBrokers {
            let known = self.describe(owner, None).await?;
            let is_known = |name: &str| known.iter().any(|config| config.name.as_str() == name);
            let unknown = changes.data.iter().find(|change| !is_known(&change.name));
            if let Some(change) = unknown {
                return Err(config_not_found(owner, &change.name));
            }
        }
        let request = IncrementalAlterConfigsRequest {
            resources: vec![IncrementalAlterConfigsResource {
                resource_type: owner.resource_type(),
                resource_name: owner.resource_name().into(),
                configs: changes.data.into_iter().map(Alteration::into_request).collect(),
            }],
            validate_only: changes.validate_only,
        };
        let context = self.context::<IncrementalAlterConfigsRequest>();
        let broker = self.broker.clone();
        let response = incremental_alter_configs::handle(broker, context, request).await;
        let right = (AclOperation::AlterConfigs, owner.acl_resource());
        for result in &response.responses {
            self.check_answer(result.error_code, result.error_message.as_ref(), right)?;
        }
        Ok(StatusCode::NO_CONTENT)
    }
}
