//! Client metrics subscriptions (KIP-714).

use milena_protocol::api::list_config_resources::ListConfigResourcesRequest;

use super::ask::Admin;
use super::configs::{ConfigChange, ConfigEntry, ConfigResource};
use crate::error::{ClientError, Refused};

/// The resource type of subscriptions in requests.
const CLIENT_METRICS: i8 = 16;

impl Admin {
    /// Returns the names of the client metrics subscriptions.
    ///
    /// # Errors
    /// When no broker responds, or the request is rejected.
    pub async fn metrics_subscriptions(&self) -> Result<Vec<String>, ClientError> {
        let request = ListConfigResourcesRequest { resource_types: vec![CLIENT_METRICS] };
        let response = self.client.ask_any(&request).await?;
        Refused::check(response.error_code, None)
            .map_err(|rejected| rejected.of("client metrics subscriptions"))?;
        Ok(response.config_resources.iter().map(|one| one.resource_name.to_string()).collect())
    }

    /// Returns the settings of a subscription, including defaults.
    ///
    /// # Errors
    /// When no broker responds, or the request is rejected.
    pub async fn describe_metrics_subscription(
        &self,
        name: &str,
    ) -> Result<Vec<ConfigEntry>, ClientError> {
        let connection = self.client.any().await?;
        subscription(name).describe(&connection, false).await
    }

    /// Changes settings of a subscription atomically. A subscription exists as long as it has
    /// settings.
    ///
    /// # Errors
    /// When no broker responds, or the change is rejected.
    pub async fn alter_metrics_subscription(
        &self,
        name: &str,
        changes: &[ConfigChange],
    ) -> Result<(), ClientError> {
        let connection = self.client.controller().await?;
        subscription(name).alter(&connection, changes, false).await
    }
}

fn subscription(name: &str) -> ConfigResource {
    let shown = format!("subscription {name}");
    ConfigResource { kind: CLIENT_METRICS, name: name.to_owned(), shown }
}
