//! Requests that may wait at another broker. Each has a connection to itself, which later requests
//! reuse.

use std::collections::BTreeMap;

use milena_client::connection::Connection;
use milena_protocol::api::Request;
use milena_protocol::ids::NodeId;
use milena_runtime::system::descriptors::DescriptorAllocation;
use parking_lot::Mutex;

use super::broker_connector::BrokerConnector;

/// The HTTP connections that this node allows for each idle connection to one broker.
const HTTP_PER_IDLE: usize = 4;

#[derive(Debug)]
pub struct ExclusivePool {
    network: BrokerConnector,
    max_idle: usize,
    idle: Mutex<BTreeMap<NodeId, Vec<Connection>>>,
}

impl ExclusivePool {
    pub(super) fn new(network: BrokerConnector) -> Self {
        let max_idle = DescriptorAllocation::with_logs(0).per_http_listener(1) / HTTP_PER_IDLE;
        Self { network, max_idle, idle: Mutex::default() }
    }

    /// Sends a request in its oldest version. Returns `None` if no response arrived; the broker may
    /// still have executed the request.
    pub async fn send<R: Request>(&self, broker: NodeId, request: &R) -> Option<R::Response> {
        let connection = match self.take_idle(broker) {
            Some(connection) => connection,
            None => Box::pin(self.network.dial(broker)).await.ok()?,
        };
        let response = connection.submit(request, R::VERSIONS.min).ok()?.wait().await.ok();
        let mut idle = self.idle.lock();
        let idle = idle.entry(broker).or_default();
        if response.is_none() {
            // Each of the others might take a timeout to fail too.
            idle.clear();
        } else if idle.len() < self.max_idle {
            idle.push(connection);
        }
        response
    }

    fn take_idle(&self, broker: NodeId) -> Option<Connection> {
        let mut idle = self.idle.lock();
        let idle = idle.get_mut(&broker)?;
        std::iter::from_fn(|| idle.pop()).find(|connection| !connection.is_lost())
    }
}
