//! The transport to leaders: the network in a cluster, direct calls in tests.

use std::future::Future;

use milena_client::connection::Connection;
use milena_protocol::api::fetch::FetchResponse;
use milena_protocol::api::node_fetch::FetchRequest;
use milena_protocol::ids::NodeId;

use crate::peers::BrokerConnector;

/// A leader lists this feature to fetchers if a follower's fetch stops waiting once another request
/// has arrived on its connection. It is never finalized.
pub const FETCH_INTERRUPTION: &str = "milena.fetch.interruption";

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

    /// Makes the leader respond to the fetch in flight at once. Returns false if it cannot.
    fn interrupt(&self, in_flight: &FetchRequest) -> bool;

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

    fn interrupt(&self, in_flight: &FetchRequest) -> bool {
        let empty = FetchRequest {
            replica_id: in_flight.replica_id,
            replica_state: in_flight.replica_state.clone(),
            session_epoch: -1,
            ..Default::default()
        };
        self.features().iter().any(|feature| feature.name == FETCH_INTERRUPTION)
            && self.version_of::<FetchRequest>().and_then(|it| self.submit(&empty, it)).is_ok()
    }

    fn is_retired(&self) -> bool {
        Connection::is_retired(self)
    }
}
