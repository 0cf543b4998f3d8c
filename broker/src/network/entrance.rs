//! Takes an accepted connection through the connection limits and its admission.
//!
//! A listener that only clients use stops accepting at a limit. One that nodes use must not, since
//! they would wait in the same backlog. There, a connection beyond a limit gets a provisional slot
//! until its first request. A node is then served at once, and a client waits or is rejected.

use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use milena_client::tcp::TcpStream;
use milena_runtime::config::ListenerSecurity;
use milena_runtime::limits::address_quotas::RejectedConnection;
use milena_runtime::limits::connection_quotas::{ConnectionPermit, ProvisionalSlot};
use milena_runtime::limits::memory_budget::MemoryBudget;
use milena_runtime::request::ConnectionPeer;
use milena_runtime::system::tasks;
use tokio::time::timeout;

use super::admission::{self, AdmissionError, AdmittedConnection};
use super::rejected_clients::RejectedClients;
use super::{connection, node_identity};
use crate::broker::Broker;
use crate::services::ca::node_gate::NodeGate;

/// The lease of a connection that has sent nothing, or is known to be a client's.
const SHORT_LEASE: Duration = Duration::from_millis(100);
/// The lease for the TLS handshake, authentication and the first request.
const HANDSHAKE_LEASE: Duration = Duration::from_secs(2);
/// A node connects in order to send, so a connection that is silent for this long is a client's.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a client in a provisional slot waits for a regular one.
const SLOT_TIMEOUT: Duration = Duration::from_secs(10);

const ADDRESS_IS_FULL: &str = "max.connections.per.ip is reached";
const ADDRESS_IS_TOO_FAST: &str = "the address has exceeded its connection_creation_rate";
const NO_SLOT: &str = "a connection limit is reached, which `milena cluster health` names";

/// What the connections of one listener share.
pub(super) struct ListenerEntrance {
    pub broker: Arc<Broker>,
    pub name: Arc<str>,
    /// Whether nodes of the cluster connect here.
    pub is_used_by_nodes: bool,
    /// Whether it is meant for nodes alone, because clients have another listener.
    pub is_protected: bool,
    pub security: ListenerSecurity,
    /// The request memory of unauthenticated clients.
    pub login_budget: MemoryBudget,
    /// Only on the listener for nodes of a secure cluster.
    pub gate: Option<NodeGate>,
    pub rejected: RejectedClients,
}

enum NewConnection {
    Accepted(Box<(TcpStream, ConnectionPeer)>),
    Admitted(Box<AdmittedConnection>),
}

impl ListenerEntrance {
    /// Serves a connection on its own task. Returns when the listener may accept the next one.
    pub async fn start(self: Arc<Self>, stream: TcpStream, peer: ConnectionPeer) {
        let (remote, limits) = (peer.remote, &self.broker.limits);
        let (address, connections) = (remote.ip(), limits.connections());
        let excess = if self.is_protected { None } else { limits.quotas().connect(address).err() };
        if !self.is_used_by_nodes || connections.is_blocked(address) {
            let new = NewConnection::Accepted(Box::new((stream, peer)));
            let entered = self.enter_as_client(new, remote, excess).await;
            if let Some((new, permit)) = entered {
                tasks::spawn(self.serve(new, permit));
            }
            return;
        }
        if excess.is_none()
            && let Some(permit) = connections.try_enter(&self.name, address, self.is_protected)
        {
            tasks::spawn(self.serve(NewConnection::Accepted(Box::new((stream, peer))), permit));
            return;
        }
        let slot = connections.provisional().lease(SHORT_LEASE).await;
        tasks::spawn(async move {
            let entered = tokio::select! {
                biased;
                entered = self.enter_beyond_limit(stream, peer, &slot, excess) => entered,
                () = slot.revoked() => {
                    self.reject(remote, &NO_SLOT);
                    None
                }
            };
            if let Some((new, permit)) = entered {
                tasks::spawn(self.serve(new, permit));
            }
        });
    }

    /// Finds out whether a connection is a node's, and gets the permit for its kind.
    async fn enter_beyond_limit(
        &self,
        stream: TcpStream,
        peer: ConnectionPeer,
        slot: &ProvisionalSlot,
        excess: Option<RejectedConnection>,
    ) -> Option<(NewConnection, ConnectionPermit)> {
        let (remote, connections) = (peer.remote, self.broker.limits.connections());
        let mut accepted = Box::new((stream, peer));
        let new = if has_sent(&mut accepted.0).await? {
            slot.renew(HANDSHAKE_LEASE);
            let (stream, peer) = *accepted;
            let mut admitted = Box::new(self.admit(stream, peer, None).await?);
            let identified = node_identity::is_from_node(&self.broker, &mut admitted);
            let is_node = timeout(SILENCE_TIMEOUT, identified).await.unwrap_or(false);
            let reserve = node_identity::reserve_per_address(&self.broker);
            if is_node
                && let Some(permit) = connections.enter_as_node(&self.name, remote.ip(), reserve)
            {
                return Some((NewConnection::Admitted(admitted), permit));
            }
            slot.renew(SHORT_LEASE);
            NewConnection::Admitted(admitted)
        } else {
            NewConnection::Accepted(accepted)
        };
        let entered = timeout(SLOT_TIMEOUT, self.enter_as_client(new, remote, excess)).await;
        entered.inspect_err(|_| self.reject(remote, &NO_SLOT)).ok().flatten()
    }

    /// Waits for a regular slot. `excess` is set if the address has exceeded its quota.
    async fn enter_as_client(
        &self,
        new: NewConnection,
        remote: SocketAddr,
        excess: Option<RejectedConnection>,
    ) -> Option<(NewConnection, ConnectionPermit)> {
        if let Some(excess) = excess {
            self.reject(remote, &ADDRESS_IS_TOO_FAST);
            tasks::spawn(excess.hold(new));
            return None;
        }
        let connections = self.broker.limits.connections();
        let entered = connections.enter(&self.name, remote.ip(), self.is_protected).await;
        let permit = entered.inspect_err(|_| self.reject(remote, &ADDRESS_IS_FULL)).ok()?;
        Some((new, permit))
    }

    async fn serve(self: Arc<Self>, new: NewConnection, permit: ConnectionPermit) {
        let admitted = match new {
            NewConnection::Admitted(admitted) => Some(*admitted),
            NewConnection::Accepted(accepted) => {
                let (stream, peer) = *accepted;
                // Boxed, so that the task need not keep the memory for the handshake.
                Box::pin(self.admit(stream, peer, Some(&permit))).await
            }
        };
        if let Some(admitted) = admitted {
            connection::serve(self.broker.clone(), admitted, permit, &self.rejected).await;
        }
    }

    /// Runs the TLS handshake and authentication, if any, and reports their failure.
    async fn admit(
        &self,
        stream: TcpStream,
        peer: ConnectionPeer,
        permit: Option<&ConnectionPermit>,
    ) -> Option<AdmittedConnection> {
        let Self { broker, security, login_budget, .. } = self;
        let (remote, gate) = (peer.remote, self.gate.as_ref());
        match admission::admit(broker, security, login_budget, gate, stream, peer, permit).await {
            Ok(admitted) => Some(admitted),
            Err(AdmissionError::Closed) => None,
            Err(error) => {
                error.audit(broker.guard(&self.name, remote.ip()));
                self.rejected.record_rejection(&self.broker.metrics, remote, &self.name, &error);
                None
            }
        }
    }

    fn reject(&self, remote: SocketAddr, reason: &dyn Display) {
        self.broker.metrics.connection_refused();
        self.rejected.record_rejection(&self.broker.metrics, remote, &self.name, reason);
    }
}

/// Whether the first byte arrives within [`SILENCE_TIMEOUT`]. `None` if the peer has closed the
/// connection, as a probe of the port does.
async fn has_sent(stream: &mut TcpStream) -> Option<bool> {
    let mut first = [0];
    let peeked = timeout(SILENCE_TIMEOUT, stream.peek(&mut first)).await;
    match peeked {
        Ok(Ok(0) | Err(_)) => None,
        Ok(Ok(_)) => Some(true),
        Err(_) => Some(false),
    }
}
