//! The ZooKeeper service in this node's reports and metrics.

use std::sync::atomic::Ordering::Relaxed;

use milena_admin::zookeeper_status::{EphemeralNode, ZooKeeperSession, ZooKeeperStatus};
use milena_zookeeper::Server;

use crate::broker::Broker;
use crate::telemetry::state::ZooKeeperState;

/// The most sessions, and the most ephemeral nodes, in a report.
const MAX_LISTED: usize = 10_000;

/// Returns the state for metrics; `None` if this node has no part in the service.
pub(super) fn state(broker: &Broker) -> Option<ZooKeeperState> {
    let leader = broker.zookeeper.leader().and_then(|leader| leader.inspect(Server::counters));
    if leader.is_none() && broker.config.zookeeper_listeners.is_empty() {
        return None;
    }
    let traffic = &broker.zookeeper.traffic;
    Some(ZooKeeperState {
        is_available: broker.zookeeper.lasting_outage().is_none(),
        connections: traffic.connections.load(Relaxed),
        requests: traffic.received.load(Relaxed),
        outstanding_requests: traffic.outstanding.load(Relaxed),
        leader,
    })
}

/// Lists the sessions and their ephemeral nodes; `None` unless this node leads the service.
pub fn report(broker: &Broker) -> Option<ZooKeeperStatus> {
    broker.zookeeper.leader()?.inspect(|server| {
        let (counters, mut nodes_left) = (server.counters(), MAX_LISTED);
        let sessions = server.sessions().take(MAX_LISTED).map(|session| {
            let nodes = server.ephemeral_nodes(session.id).take(nodes_left);
            let ephemeral_nodes: Vec<_> = nodes
                .map(|(path, czxid, created_ms)| EphemeralNode {
                    path: path.into(),
                    czxid,
                    created_ms,
                })
                .collect();
            nodes_left -= ephemeral_nodes.len();
            ZooKeeperSession {
                id: session.id,
                timeout_ms: session.timeout_ms,
                address: session.address.map(|address| address.to_string()),
                identities: session.identities,
                ephemeral_nodes,
            }
        });
        ZooKeeperStatus {
            leader: broker.node_id.0,
            zxid: counters.zxid,
            nodes: counters.nodes,
            tree_bytes: counters.tree_bytes,
            watches: counters.watches,
            session_count: counters.sessions,
            sessions: sessions.collect(),
            is_truncated: counters.sessions.max(counters.ephemeral_nodes) > MAX_LISTED as u64,
        }
    })
}
