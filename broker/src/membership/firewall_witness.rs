//! Distinguishes a firewall that refuses connections from nodes that have exited.
//!
//! Both refuse a new connection, and may reset one that is in use. But only an exit closes an idle
//! connection, so a broker keeps one to another voter.

use std::time::Duration;

use futures_util::FutureExt as _;
use milena_client::connection::Connection;
use milena_protocol::ids::NodeId;
use milena_replication::peers::{NodeDialer, PeerPurpose};
use tokio::time::{Instant, sleep, timeout_at};

use crate::broker::Broker;
use crate::controller::active_controller::listener_address;

/// The shortest time between two attempts to connect.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// An older connection is replaced, because its other end may have lost power or time it out.
const MAX_AGE: Duration = Duration::from_secs(300);

/// An idle connection to another voter.
#[derive(Default)]
pub(super) struct FirewallWitness(Option<Connection>);

impl FirewallWitness {
    /// Keeps the connection open until the controller thread exits. A sole voter sets no timer.
    pub(super) async fn maintain(&mut self, broker: &Broker) {
        let dialer = NodeDialer::new(PeerPurpose::ControllerProbe, &broker.config);
        let (mut view, mut renew_at) = (broker.controllers.local.watch(), Instant::now());
        let own = broker.node_id;
        while view.wait_for(|it| it.members.iter().any(|it| it.key.id != own)).await.is_ok() {
            if (self.address().is_none() || renew_at <= Instant::now())
                && let Some(connection) = dial_any(broker, &dialer).await
            {
                (self.0, renew_at) = (Some(connection), Instant::now() + MAX_AGE);
            }
            sleep(RETRY_INTERVAL).await;
            if let Some(connection) = &self.0 {
                // Either outcome calls for a new connection.
                let _ = timeout_at(renew_at, connection.closed()).await;
            }
        }
    }

    /// The address of a voter that has not exited, so that only a firewall refuses connections to
    /// it.
    pub(super) fn address(&self) -> Option<&str> {
        // An open connection is evidence even if its session is too old for requests.
        self.0.as_ref().filter(|it| it.closed().now_or_never().is_none()).map(Connection::address)
    }
}

async fn dial_any(broker: &Broker, dialer: &NodeDialer) -> Option<Connection> {
    for (id, address) in voter_addresses(broker) {
        if id != broker.node_id
            && let Some(address) = address
            && let Ok(open) = dialer.dial_controller(&address, id, &broker.controllers.link).await
        {
            return Some(open);
        }
    }
    None
}

/// Returns all voters, with their addresses if those are known.
pub(super) fn voter_addresses(broker: &Broker) -> Vec<(NodeId, Option<String>)> {
    let view = broker.controllers.local.quorum();
    let voters = view.members.iter().map(|voter| {
        let endpoints = view.moved.get(&voter.key.id).unwrap_or(&voter.endpoints);
        (voter.key.id, listener_address(endpoints, &broker.controllers.link.listener))
    });
    voters.collect()
}
