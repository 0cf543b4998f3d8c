//! Subscriptions to the metrics of clients (KIP-714).

use milena_protocol::api::list_config_resources::ListConfigResourcesRequest;

use super::ask::Admin;
use super::configs::{ConfigChange, ConfigEntry, NamedResource};
use crate::error::{ClientError, Refused};

/// The type of subscriptions in requests.
const CLIENT_METRICS: i8 = 16;

impl Admin {
    /// The names of the subscriptions to the metrics of clients.
    ///
    /// # Errors
    /// When no broker answers, or refuses.
    pub async fn metrics_subscriptions(&self) -> Result<Vec<String>, ClientError> {
        let request = ListConfigResourcesRequest { resource_types: vec![CLIENT_METRICS] };
        let response = self.client.ask_any(&request).await?;
        Refused::check(response.error_code, None)
            .map_err(|refused| refused.of("subscriptions to metrics"))?;
        Ok(response.config_resources.iter().map(|one| one.resource_name.to_string()).collect())
    }

    /// The settings of a subscription, with defaults.
    ///
    /// # Errors
    /// When no broker answers, or refuses.
    pub async fn describe_metrics_subscription(
        &self,
        name: &str,
    ) -> Result<Vec<ConfigEntry>, ClientError> {
        let connection = self.client.any().await?;
        subscription(name).describe(&connection, false).await
    }

    /// Changes settings of a subscription, all or none. It exists as long as it has settings.
    ///
    /// # Errors
    /// When no broker answers, or the change is refused.
    pub async fn alter_metrics_subscription(
        &self,
        name: &str,
        changes: &[ConfigChange],
    ) -> Result<(), ClientError> {
        let connection = self.client.controller().await?;
        subscription(name).alter(&connection, changes, false).await
    }
}

fn subscription(name: &str) -> NamedResource {
    let shown = format!("subscription {name}");
    NamedResource { kind: CLIENT_METRICS, name: name.to_owned(), shown }
}
