//! The transport to leaders: the network in a cluster, direct calls in tests.

use std::future::Future;

use milena_client::connection::Connection;
use milena_protocol::api::fetch::FetchResponse;
use milena_protocol::api::node_fetch::FetchRequest;
use milena_protocol::ids::NodeId;

use crate::peers::BrokerConnector;

/// Why a leader is unreachable.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct LeaderUnreachable(pub String);

/// Opens channels to leaders.
pub trait LeaderConnector: Send + Sync + 'static {
    type Channel: LeaderChannel;

    fn connect(
        &self,
        leader: NodeId,
    ) -> impl Future<Output = Result<Self::Channel, LeaderUnreachable>> + Send;
}

pub trait LeaderChannel: Send + Sync + 'static {
    /// Sends a fetch. If the future is dropped before it completes, the channel must be dropped
    /// too.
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
