//! Metrics of the ZooKeeper service. Only its leader reports the tree and the sessions.

use std::fmt;
use std::sync::atomic::Ordering::Relaxed;

use milena_runtime::telemetry::scrape::page::{FeatureMetrics, MetricsPage};
use milena_zookeeper::Server;

use super::service::ZooKeeperService;

impl FeatureMetrics for ZooKeeperService {
    fn write(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let leader = self.leader().and_then(|leader| leader.inspect(Server::counters));
        if leader.is_none() && !self.has_listeners {
            return Ok(());
        }
        let (traffic, is_available) = (&self.traffic, self.lasting_outage().is_none());
        let mut gauges = vec![
            ("available", "Whether this node serves its clients", u64::from(is_available)),
            ("leader", "Whether this node leads the service", u64::from(leader.is_some())),
            ("connections", "Client connections to this node", traffic.connections.load(Relaxed)),
            (
                "outstanding_requests",
                "Requests without a response",
                traffic.outstanding.load(Relaxed),
            ),
        ];
        let mut counters = vec![
            ("requests", "Requests that this node received", traffic.received.load(Relaxed)),
            (
                "follower_reads",
                "Reads that this node served as a follower",
                traffic.follower_reads.load(Relaxed),
            ),
        ];
        if let Some(leader) = &leader {
            gauges.extend([
                ("nodes", "Nodes in the tree", leader.nodes),
                ("ephemeral_nodes", "Nodes that belong to sessions", leader.ephemeral_nodes),
                ("tree_bytes", "Estimated memory of the tree", leader.tree_bytes),
                ("sessions", "Sessions, connected or not", leader.sessions),
                ("watches", "Pairs of a connection and a watched path", leader.watches),
            ]);
            counters.extend([
                ("writes", "Transactions applied in this leadership", leader.writes),
                (
                    "expired_sessions",
                    "Sessions expired in this leadership",
                    leader.expired_sessions,
                ),
            ]);
        }
        for (name, help, value) in gauges {
            page.gauge(&format!("milena_zookeeper_{name}"), help, value)?;
        }
        for (name, help, value) in counters {
            page.counter(&format!("milena_zookeeper_{name}"), help, value)?;
        }
        Ok(())
    }
}
