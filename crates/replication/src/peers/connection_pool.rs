//! Single requests to other brokers, over one persistent connection each.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use milena_client::connection::Connection;
use milena_client::error::ClientError;
use milena_protocol::api::Request;
use milena_protocol::ids::NodeId;
use milena_runtime::system::tasks;
use parking_lot::Mutex;

use super::broker_connector::BrokerConnector;

/// Held while a task connects to one broker.
type HandshakeLock = Arc<tokio::sync::Mutex<()>>;

/// One connection to each broker. Clones share the connections.
#[derive(Clone, Debug)]
pub struct BrokerConnectionPool {
    network: BrokerConnector,
    by_broker: Arc<Mutex<BTreeMap<NodeId, Arc<Connection>>>>,
    handshakes: Arc<Mutex<BTreeMap<NodeId, HandshakeLock>>>,
}

impl BrokerConnectionPool {
    /// Creates a pool that connects to each broker on first use.
    pub fn new(network: BrokerConnector) -> Self {
        Self { network, by_broker: Arc::default(), handshakes: Arc::default() }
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

    /// As [`Self::connection`], for callers with a short timeout. The handshake continues if the
    /// caller gives up, and the next call waits for it instead of starting another.
    pub async fn connection_detached(&self, broker: NodeId) -> Option<Arc<Connection>> {
        let lock = Arc::clone(self.handshakes.lock().entry(broker).or_default());
        let pool = self.clone();
        run_detached(lock, Box::pin(async move { pool.connection(broker).await })).await?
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

/// Waits for `lock`, and runs `work` in a task that holds it. Returns `None` if the task fails.
async fn run_detached<T: Send + 'static>(
    lock: HandshakeLock,
    work: BoxFuture<'static, T>,
) -> Option<T> {
    let guard = lock.lock_owned().await;
    let task = tasks::spawn(async move {
        let output = work.await;
        drop(guard);
        output
    });
    task.await.ok()
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_handshake_outlives_its_caller_and_delays_the_next() {
        let lock = HandshakeLock::default();
        let (finish, handshake) = tokio::sync::oneshot::channel::<()>();
        assert!(run_detached(Arc::clone(&lock), handshake.boxed()).now_or_never().is_none());
        assert!(lock.try_lock().is_err());
        finish.send(()).unwrap();
        assert_eq!(run_detached(lock, async { 1 }.boxed()).await, Some(1));
    }
}
