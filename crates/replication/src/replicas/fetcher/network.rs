//! The transport to leaders: the network in a cluster, direct calls in tests.

use std::future::Future;

use milena_client::arrivals::Arrivals;
use milena_client::error::ClientError;
use milena_client::exclusive::ExclusiveConnection;
use milena_protocol::api::fetch::{FetchRequest, FetchResponse};
use milena_protocol::ids::NodeId;

use crate::peers::BrokerConnector;

/// A leader lists this feature to fetchers if a follower's fetch stops waiting once another request
/// has arrived on its connection. It is never finalized.
pub const FETCH_INTERRUPTION: &str = "milena.fetch.interruption";

/// Why a leader is unreachable.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct LeaderUnreachable(pub String);

impl From<ClientError> for LeaderUnreachable {
    fn from(error: ClientError) -> Self {
        Self(error.to_string())
    }
}

/// Opens channels to leaders.
pub trait LeaderConnector: Send + Sync + 'static {
    type Channel: LeaderChannel;

    fn connect(
        &self,
        leader: NodeId,
    ) -> impl Future<Output = Result<Self::Channel, LeaderUnreachable>> + Send;
}

/// Carries one fetch at a time. After an error, or to give up a fetch, it must be dropped.
pub trait LeaderChannel: Send + 'static {
    /// Starts a fetch, which makes progress in [`Self::receive`].
    fn send(&mut self, request: &FetchRequest) -> Result<(), LeaderUnreachable>;

    /// Waits for the response to the fetch in flight. Cancel-safe.
    fn receive(&mut self) -> impl Future<Output = Result<FetchResponse, LeaderUnreachable>> + Send;

    /// Whether the leader has [`FETCH_INTERRUPTION`].
    fn can_interrupt(&self) -> bool;

    /// Makes the leader respond to the fetch in flight at once, by sending a request whose response
    /// is discarded. Returns false if it cannot.
    fn interrupt(&mut self, request: &FetchRequest) -> bool;

    /// Whether the next fetch needs a new channel, for a new key or a new SASL session.
    fn is_retired(&self) -> bool {
        false
    }

    /// The progress of its responses, if they arrive in parts.
    fn arrivals(&self) -> Option<Arrivals> {
        None
    }
}

impl LeaderConnector for BrokerConnector {
    type Channel = ExclusiveConnection<FetchRequest>;

    async fn connect(&self, leader: NodeId) -> Result<Self::Channel, LeaderUnreachable> {
        let dialed = self.dial(leader).await.map_err(|it| LeaderUnreachable(it.to_string()))?;
        Ok(ExclusiveConnection::new(dialed).await?)
    }
}

impl LeaderChannel for ExclusiveConnection<FetchRequest> {
    fn send(&mut self, request: &FetchRequest) -> Result<(), LeaderUnreachable> {
        Ok(Self::send(self, request)?)
    }

    async fn receive(&mut self) -> Result<FetchResponse, LeaderUnreachable> {
        Ok(Self::receive(self).await?)
    }

    fn can_interrupt(&self) -> bool {
        self.features().iter().any(|feature| feature.name == FETCH_INTERRUPTION)
    }

    fn interrupt(&mut self, request: &FetchRequest) -> bool {
        self.can_interrupt() && self.send_unawaited(request).is_ok()
    }

    fn is_retired(&self) -> bool {
        Self::is_retired(self)
    }

    fn arrivals(&self) -> Option<Arrivals> {
        Some(Self::arrivals(self).clone())
    }
}
