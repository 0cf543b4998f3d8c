//! Single requests to other brokers, over one persistent connection each.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use milena_base::collections::OrdMap;
use milena_client::connection::Connection;
use milena_client::error::ClientError;
use milena_protocol::api::Request;
use milena_protocol::ids::NodeId;
use parking_lot::Mutex;

use super::broker_connector::BrokerConnector;

/// One connection to each broker. Clones share the connections.
#[derive(Clone, Debug)]
pub struct BrokerConnectionPool {
    network: BrokerConnector,
    by_broker: Arc<Mutex<OrdMap<NodeId, Arc<Connection>>>>,
}

impl BrokerConnectionPool {
    /// Creates a pool that connects to each broker on first use.
    pub fn new(network: BrokerConnector) -> Self {
        Self { network, by_broker: Arc::default() }
    }

    /// Creates a pool with separate connections, so that requests which the other broker delays do
    /// not block others.
    #[must_use]
    pub fn apart(&self) -> Self {
        Self::new(self.network.clone())
    }

    /// Sends a request in this version, or in the newest earlier one that the broker serves.
    /// Returns `None` if no response arrived; the broker may still have executed the request.
    pub async fn send<R: Request>(
        &self,
        broker: NodeId,
        request: &R,
        version: i16,
    ) -> Option<R::Response> {
        let connection = self.connection(broker).await?;
        let version = version.min(connection.version_of::<R>().ok()?);
        let response = match connection.submit(request, version) {
            Ok(response) => response.wait().await,
            Err(error) => Err(error),
        };
        response.map_err(|error| Self::log_failure(broker, &error)).ok()
    }

    fn log_failure(broker: NodeId, error: &ClientError) {
        debug!(broker = broker.0, %error, "a broker did not respond");
    }

    /// Returns the connection to a broker, or `None` if it cannot be reached.
    pub async fn connection(&self, broker: NodeId) -> Option<Arc<Connection>> {
        let known = self.by_broker.lock().get(&broker).cloned().filter(|known| !known.is_lost());
        match known {
            Some(connection) => Some(connection),
            None => self.connect(broker).await,
        }
    }

    /// Makes the next request to a broker use a new connection.
    pub fn forget(&self, broker: NodeId) {
        self.by_broker.lock().remove(&broker);
    }

    fn connect(&self, broker: NodeId) -> BoxFuture<'_, Option<Arc<Connection>>> {
        Box::pin(async move {
            let connection = self.network.dial(broker).await;
            let connection = connection
                .inspect_err(|error| {
                    debug!(
                        broker = broker.0, %error, "cannot connect to a broker"
                    )
                })
                .ok()?;
            let connection = Arc::new(connection);
            self.by_broker.lock().insert(broker, Arc::clone(&connection));
            Some(connection)
        })
    }
}
