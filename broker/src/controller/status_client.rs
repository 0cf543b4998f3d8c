//! Requests the observations of any controller, over its controller listener.

use std::collections::BTreeMap;

use milena_client::ClientError;
use milena_client::connection::Connection;
use milena_cluster::wire::WireContext;
use milena_protocol::ids::NodeId;
use milena_replication::peers::{NodeDialer, PeerPurpose};
use milena_reports::health::{NodeObservations, ObservationsQuery};
use milena_reports::status::query_over;
use milena_runtime::config::Config;
use parking_lot::Mutex;

/// Connects on first use, and keeps a connection only while it responds.
pub struct ControllerStatusClient {
    dialer: NodeDialer,
    idle: Mutex<BTreeMap<NodeId, Connection>>,
}

impl ControllerStatusClient {
    pub fn new(config: &Config) -> Self {
        Self {
            dialer: NodeDialer::new(PeerPurpose::ControllerStatus, config),
            idle: Mutex::default(),
        }
    }

    /// Requests the observations as this node, so they are not filtered for any caller. Apache
    /// Kafka has none.
    ///
    /// # Errors
    /// If the controller cannot be reached, or denies the request.
    pub async fn observations(
        &self,
        node: NodeId,
        address: &str,
        link: &WireContext,
    ) -> Result<NodeObservations, ClientError> {
        let idle = self.idle.lock().remove(&node);
        let connection = match idle.filter(|it| it.address() == address && !it.is_lost()) {
            Some(connection) => connection,
            None => self.dialer.dial_controller(address, node, link).await?,
        };
        let observations = query_over(&connection, node, &ObservationsQuery).await?;
        self.idle.lock().insert(node, connection);
        Ok(observations.unwrap_or_default())
    }
}
