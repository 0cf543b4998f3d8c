//! Broker loggers and their log levels (KIP-412).

use milena_protocol::ids::NodeId;

use super::ask::Admin;
use super::configs::{ConfigChange, ConfigResource};
use crate::error::ClientError;

/// The resource type of a broker's loggers in requests.
const BROKER_LOGGER: i8 = 8;

/// A logger of a broker, with its level.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Logger {
    /// The logger name; `root` covers everything without a level of its own.
    pub name: String,
    /// The lowest level that is logged, such as `INFO`.
    pub level: String,
}

impl Admin {
    /// Returns the loggers of a broker.
    ///
    /// # Errors
    /// When the broker does not respond or does not report its loggers.
    pub async fn loggers(&self, node_id: NodeId) -> Result<Vec<Logger>, ClientError> {
        let connection = self.client.broker(node_id).await?;
        let entries = of(node_id).describe(&connection, false).await?;
        let logger = |(name, level): (String, Option<String>)| Some(Logger { name, level: level? });
        Ok(entries.into_iter().filter_map(|entry| logger((entry.name, entry.value))).collect())
    }

    /// Changes the levels of a broker's loggers atomically, until the broker restarts. Deleting a
    /// level restores the one that the broker was started with.
    ///
    /// # Errors
    /// When the broker does not respond, or the logger or level does not exist.
    pub async fn alter_loggers(
        &self,
        node_id: NodeId,
        changes: &[ConfigChange],
    ) -> Result<(), ClientError> {
        // Log levels are local to a broker, so no other broker can change them.
        let connection = self.client.broker(node_id).await?;
        of(node_id).alter(&connection, changes, false).await
    }
}

fn of(node_id: NodeId) -> ConfigResource {
    let (name, shown) = (node_id.to_string(), format!("the loggers of broker {node_id}"));
    ConfigResource { kind: BROKER_LOGGER, name, shown }
}
