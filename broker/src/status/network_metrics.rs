//! Metrics of faulty network paths.

use std::fmt;

use milena_cluster::liveness::PathCondition;
use milena_protocol::ids::NodeId;
use milena_runtime::telemetry::scrape::page::{FeatureMetrics, MetricsPage};

use crate::broker::Broker;

#[derive(Debug)]
pub(super) struct NetworkMetrics {
    findings: Vec<(NodeId, PathCondition)>,
    is_held: bool,
}

impl NetworkMetrics {
    pub(super) fn of(broker: &Broker) -> Self {
        let network = broker.controllers.local.network();
        let is_held = network.hold_of(broker.node_id).is_some();
        let mut findings = network.findings();
        findings.retain(|(peer, _)| *peer != broker.node_id);
        Self { findings, is_held }
    }
}

impl FeatureMetrics for NetworkMetrics {
    fn write(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        page.rows(
            "milena_network_path_fault",
            "2 if the path to a broker is broken, 1 if it loses packets, 0 while it is tested",
            self.findings
                .iter()
                .map(|(peer, it)| ([("peer", peer.to_string())], (*it as i32).max(0))),
        )?;
        let help = "1 if this broker is demoted because of the network, 0 otherwise";
        page.gauge("milena_network_demoted", help, i32::from(self.is_held))
    }
}
