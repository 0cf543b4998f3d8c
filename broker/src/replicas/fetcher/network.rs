//! The way to leaders: over the wire in a cluster, by a call in tests.

use std::future::Future;

use milena_client::connection::Connection;
use milena_protocol::api::fetch::{FetchRequest, FetchResponse};
use milena_protocol::ids::NodeId;

use crate::peers::BrokerConnector;

/// A leader that cannot be asked, and why.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct LeaderUnreachable(pub String);

/// The way to leaders.
pub trait LeaderConnector: Send + Sync + 'static {
    /// A way to one of them.
    type Channel: LeaderChannel;

    /// Connects to a leader.
    fn connect(
        &self,
        leader: NodeId,
    ) -> impl Future<Output = Result<Self::Channel, LeaderUnreachable>> + Send;
}

/// A way to one leader.
pub trait LeaderChannel: Send + Sync + 'static {
    /// Fetches. If this is dropped before it ends, the channel has to be dropped too.
    fn fetch(
        &self,
        request: &FetchRequest,
    ) -> impl Future<Output = Result<FetchResponse, LeaderUnreachable>> + Send;

    /// Whether the next fetch needs a new channel, because this node has a new key.
    fn is_retired(&self) -> bool {
        false
    }
}

impl LeaderConnector for BrokerConnector {
    type Channel = Connection;

    async fn connect(&self, leader: NodeId) -> Result<Connection, LeaderUnreachable> {
        self.dial(leader).await.map_err(|error| LeaderUnreachable(error.to_string()))
    }
}

impl LeaderChannel for Connection {
    async fn fetch(&self, request: &FetchRequest) -> Result<FetchResponse, LeaderUnreachable> {
        self.ask(request).await.map_err(|error| LeaderUnreachable(error.to_string()))
    }

    fn is_retired(&self) -> bool {
        Connection::is_retired(self)
    }
}
