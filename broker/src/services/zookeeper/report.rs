//! The status report of the ZooKeeper service.

use milena_cluster::metadata::image::ZOOKEEPER_TOPIC;
use milena_reports::zookeeper_status::{EphemeralNode, ZooKeeperSession, ZooKeeperStatus};
use milena_runtime::security::{AclResource, Visibility};

use super::service::ZooKeeperService;

/// The most sessions, and the most ephemeral nodes, in a report.
const MAX_LISTED: usize = 10_000;

/// Lists the sessions and their ephemeral nodes; `None` unless this node leads the service.
pub fn report(service: &ZooKeeperService) -> Option<ZooKeeperStatus> {
    service.leader()?.inspect(|server| {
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
            leader: service.node_id.0,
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

/// Whether a requester may see the report, which has paths and identities.
pub fn is_report_visible(view: &Visibility<'_>) -> bool {
    view.sees(AclResource::Topic(ZOOKEEPER_TOPIC))
}
