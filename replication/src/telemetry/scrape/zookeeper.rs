//! Metrics of the ZooKeeper service. Only its leader reports the tree and the sessions.

use std::fmt;

use super::{MetricsCollector, MetricsPage};

impl MetricsCollector {
    pub(super) fn zookeeper(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let Some(state) = &self.state.zookeeper else { return Ok(()) };
        let mut gauges = vec![
            ("available", "Whether this node serves its clients", u64::from(state.is_available)),
            ("leader", "Whether this node leads the service", u64::from(state.leader.is_some())),
            ("connections", "Client connections to this node", state.connections),
            ("outstanding_requests", "Requests without a response", state.outstanding_requests),
        ];
        let mut counters = vec![("requests", "Requests that this node received", state.requests)];
        if let Some(leader) = &state.leader {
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
