//! Changes of configurations.

use axum::http::{HeaderMap, StatusCode};
use milena_admin::record_loss::{deleting_changes, deleting_resets};
use milena_client::admin::{ConfigChange, ConfigEntry, ConfigSource, Resource};
use milena_cluster::configs;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_reports::format::setting::{implausible_amount, is_implausible_retention};
use serde::Deserialize;
use utoipa::ToSchema;

use super::describe::config_not_found;
use super::owner::ConfigTarget;
use super::warnings;
use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;
use milena_broker::access::AclOperation;

/// The response to a change or its dry run: no content, and a header for each warning.
pub type Altered = (StatusCode, HeaderMap);

/// Configuration changes, which are applied atomically.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Alterations {
    data: Vec<Alteration>,
    /// Validate the changes without applying them. The response has the same `Warning` headers.
    #[serde(default)]
    validate_only: bool,
}

/// A change of one configuration.
#[derive(Deserialize, ToSchema)]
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

/// The operation on a configuration.
#[derive(Clone, Copy, Default, Deserialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
pub enum Verb {
    /// Set the value.
    #[default]
    Set,
    /// Remove the value, so that the default applies.
    Delete,
    /// Append to a list.
    Append,
    /// Remove from a list.
    Subtract,
}

/// A new value.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewValue {
    #[schema(example = "86400000")]
    pub value: Option<String>,
}

impl Alteration {
    pub fn set(name: &str, new: NewValue) -> Self {
        Self { name: name.to_owned(), value: new.value, operation: Some(Verb::Set) }
    }

    pub fn delete(name: &str) -> Self {
        Self { name: name.to_owned(), value: None, operation: Some(Verb::Delete) }
    }

    fn parse(self) -> Result<ConfigChange, Failure> {
        let Self { name, value, operation } = self;
        match (operation.unwrap_or_default(), value) {
            (Verb::Delete, _) => Ok(ConfigChange::Delete(name)),
            (Verb::Set, Some(value)) => Ok(ConfigChange::Set(name, value)),
            (Verb::Append, Some(value)) => Ok(ConfigChange::Append(name, value)),
            (Verb::Subtract, Some(value)) => Ok(ConfigChange::Subtract(name, value)),
            (_, None) => {
                let message = format!("configuration {name} has no value; DELETE resets it").into();
                Err(Failure::from_error_code(ErrorCode::INVALID_REQUEST, Some(&message)))
            }
        }
    }
}

impl HttpRequestContext {
    pub async fn alter_one(
        &self,
        owner: &ConfigTarget,
        change: Alteration,
    ) -> Result<Altered, Failure> {
        self.alter(owner, Alterations { data: vec![change], validate_only: false }).await
    }

    /// Applies a change that the user has confirmed, whatever it deletes.
    pub async fn alter_confirmed(
        &self,
        owner: &ConfigTarget,
        change: Alteration,
    ) -> Result<Altered, Failure> {
        self.apply(owner, Alterations { data: vec![change], validate_only: false }, true).await
    }

    /// Applies several changes, unless they delete records by what is probably a mistake.
    pub(super) async fn alter(
        &self,
        owner: &ConfigTarget,
        changes: Alterations,
    ) -> Result<Altered, Failure> {
        self.apply(owner, changes, false).await
    }

    async fn check_record_loss(
        &self,
        owner: &ConfigTarget,
        changes: &[ConfigChange],
    ) -> Result<(), Failure> {
        let (resource, source) = match owner {
            ConfigTarget::Topic(name) => (Resource::Topic(name.clone()), ConfigSource::Topic),
            ConfigTarget::Broker(id) => (Resource::Broker(NodeId(*id)), ConfigSource::Broker),
            ConfigTarget::AllBrokers => {
                (Resource::Broker(self.broker.node_id), ConfigSource::AllBrokers)
            }
            ConfigTarget::Group(_) => return Ok(()),
        };
        for change in changes {
            if let ConfigChange::Set(name, value) = change
                && is_implausible_retention(name, value)
                && let Some(meaning) = implausible_amount(name, value)
            {
                return Err(Failure::bad_request(format!(
                    "{meaning} That would delete almost all records: use records:trim for that, or \
                     set the value with its unit on the command line"
                )));
            }
        }
        match deleting_resets(&self.admin(), (&resource, source), changes).await.first() {
            Some(reset) => Err(Failure::bad_request(format!(
                "{reset} can delete records; if that is intended, set that value first"
            ))),
            None => Ok(()),
        }
    }

    /// Applies several changes.
    ///
    /// An unknown configuration returns 404, as in Confluent's API. A cluster-wide broker
    /// configuration exists only while it is set.
    async fn apply(
        &self,
        owner: &ConfigTarget,
        changes: Alterations,
        is_confirmed: bool,
    ) -> Result<Altered, Failure> {
        let mut current = Vec::new();
        if *owner != ConfigTarget::AllBrokers {
            current = self.settings(owner).await?;
            // Milena's own settings are described only while they are set.
            let is_known = |name: &str| {
                current.iter().any(|entry| entry.name == name)
                    || match owner {
                        ConfigTarget::Topic(_) => configs::topic(name).is_some(),
                        ConfigTarget::Broker(_) => configs::broker(name).is_some(),
                        ConfigTarget::AllBrokers | ConfigTarget::Group(_) => false,
                    }
            };
            let unknown = changes.data.iter().find(|change| !is_known(&change.name));
            if let Some(change) = unknown {
                return Err(config_not_found(owner, &change.name));
            }
        }
        let Alterations { data, validate_only } = changes;
        let changes = data.into_iter().map(Alteration::parse).collect::<Result<Vec<_>, _>>()?;
        let right = (AclOperation::AlterConfigs, owner.acl_resource());
        if *owner == ConfigTarget::AllBrokers && !deleting_changes(&[], &changes).is_empty() {
            // A denial would be audited. Without the current values, each limit counts as lower.
            if self.may(AclOperation::DescribeConfigs, owner.acl_resource()) {
                current = self.settings(owner).await.unwrap_or_default();
            }
        }
        // A denial is the better error.
        if !is_confirmed && self.may(AclOperation::AlterConfigs, owner.acl_resource()) {
            self.check_record_loss(owner, &changes).await?;
        }
        let result = self.admin().change_configs(&owner.resource(), &changes, validate_only).await;
        result.map_err(|error| self.failure(error, right))?;
        Ok((StatusCode::NO_CONTENT, warnings::of_changes(&current, &changes)))
    }

    /// Returns the effective settings of a resource.
    pub async fn settings(&self, owner: &ConfigTarget) -> Result<Vec<ConfigEntry>, Failure> {
        Ok(self.describe(owner, None).await?.into_iter().map(|config| config.entry).collect())
    }
}
