//! Drives the [`PathMonitor`] of this node, and publishes its findings for the heartbeats and the
//! health check.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::configs::broker_keys;
use milena_cluster::liveness::{
    NetworkHold, PathCondition, PathMonitor, PathOutput, PathSample, is_demotion_enabled,
};
use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::{BrokerEpoch, NodeId};
use milena_replication::peers::{BrokerConnector, PeerPurpose};
use milena_reports::health::ProblemKind;
use milena_runtime::config::Config;
use milena_runtime::jobs::Failure;
use milena_runtime::security::sasl::SaslMechanism;
use milena_runtime::system::clock::SteadyClock;
use tokio::time::{sleep_until, timeout};

use super::probes::PathProber;
use crate::broker::Broker;
use crate::controller::network_status::PathProbeQuery;

/// The longest time between samples. The failure detector normally steps sooner, and samples share
/// its wake-up.
const MAX_SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

struct PathWatch {
    broker: Arc<Broker>,
    monitor: PathMonitor,
    connector: BrokerConnector,
    /// `None` while nothing is suspected.
    prober: Option<PathProber>,
    /// The other active brokers at the last step.
    registrations: Vec<(NodeId, BrokerEpoch)>,
    fetch_wait: Duration,
}

/// Watches the paths to other brokers until the runtime shuts down. An only broker sets no timer.
pub async fn watch_paths(broker: Arc<Broker>) {
    let (config, metadata) = (&broker.config, &broker.metadata);
    if !is_demotion_enabled(config.static_values()) {
        return;
    }
    metadata.until(|image| image.brokers().len() > 1).await;
    let mut watch = PathWatch {
        broker: broker.clone(),
        monitor: PathMonitor::default(),
        connector: BrokerConnector::new(PeerPurpose::BrokerProbe, config, metadata.clone()),
        prober: None,
        registrations: Vec::new(),
        fetch_wait: config.get(broker_keys::REPLICA_FETCH_WAIT_MAX_MS),
    };
    let problems = broker.metrics.observed.problems.source(ProblemKind::FaultyPath, "replication");
    let (clock, local) = (SteadyClock::default(), &broker.controllers.local);
    loop {
        let now = clock.now();
        watch.step(now).await;
        let findings = watch.monitor.findings(now);
        let mut reported = findings.clone();
        if watch.monitor.is_overloaded(now) {
            reported.push((broker.node_id, PathCondition::Doubtful));
        }
        if local.network().set_findings(&reported) {
            debug!(findings = ?reported, "the findings about network paths have changed");
            local.disks().heartbeat_due.notify_one();
        }
        let holds = local.network().holds.borrow().clone();
        let cause = describe(broker.node_id, &findings, &holds, uses_kerberos(config));
        problems.report(cause.iter().map(|cause| Failure::new(cause).permanent()).collect());
        if findings.len() > 1 {
            watch.resign_if_faulty(now, &holds).await;
        }
        match watch.monitor.deadline() {
            Some(deadline) => sleep_until(clock.at(deadline)).await,
            None => {
                watch.prober = None;
                tokio::select! {
                    biased;
                    () = local.network().hinted.notified() => {}
                    _ = timeout(MAX_SAMPLE_INTERVAL, local.detector().stepped()) => {}
                }
            }
        }
    }
}

impl PathWatch {
    async fn step(&mut self, now: MonotonicTime) {
        let rounds = match &mut self.prober {
            Some(prober) => prober.take_results().await,
            None => Vec::new(),
        };
        let peers = self.update_peers();
        let lanes = self.broker.replicas.lanes();
        let overdue = lanes.sample_overdue(now, self.fetch_wait);
        let local = &self.broker.controllers.local;
        let hints = local.network().take_hints();
        let is_broker = self.broker.config.process_roles.broker;
        let late = if is_broker { Vec::new() } else { local.detector().suspects() };
        let (sample, mut outputs) =
            (PathSample { peers, overdue, hints, late, rounds }, Vec::new());
        self.monitor.step(now, &sample, &mut outputs);
        for output in outputs {
            match output {
                PathOutput::Probe(peer) => {
                    let query = PathProbeQuery::new(self.broker.node_id, &sample.overdue);
                    let connector = &self.connector;
                    let prober = self.prober.get_or_insert_with(|| PathProber::new(connector));
                    prober.start_round(peer, &query);
                }
                PathOutput::Reconnect(leader) => {
                    info!(leader = leader.0, "reconnecting: a leader responds, but not to a fetch");
                    lanes.retry_overdue(leader, now, self.fetch_wait);
                    lanes.announce();
                }
            }
        }
    }

    /// Returns the other active brokers. A new registration is omitted once, which ends the
    /// findings about the broker's previous run.
    fn update_peers(&mut self) -> Vec<NodeId> {
        let (image, node) = (self.broker.metadata.image_owned(), self.broker.node_id);
        let others = image.brokers().filter(|it| it.is_active() && it.id != node);
        let current = others.map(|it| (it.id, it.epoch)).collect();
        let before = std::mem::replace(&mut self.registrations, current);
        self.registrations.iter().filter(|it| before.contains(it)).map(|(id, _)| *id).collect()
    }

    /// A faulty active controller delays every metadata change, including its own demotion.
    async fn resign_if_faulty(&mut self, now: MonotonicTime, holds: &[NetworkHold]) {
        let (config, controllers) = (&self.broker.config, &self.broker.controllers);
        let view = controllers.local.quorum();
        let has_resigned = *controllers.local.disks().resigned_in.lock() == Some(view.epoch);
        if !view.is_leading || view.members.len() < 3 || has_resigned {
            return;
        }
        let is_blamed = holds.iter().any(|hold| hold.blames(self.broker.node_id));
        if is_blamed || !config.process_roles.broker && self.monitor.try_resign(now) {
            warn!("resigning as active controller: this node's network is faulty");
            controllers.active.hand_over(&view).await;
        }
    }
}

fn uses_kerberos(config: &Config) -> bool {
    config.peer_security.brokers.has_login()
        && config.get(broker_keys::SASL_MECHANISM_INTER_BROKER_PROTOCOL)
            == SaslMechanism::Gssapi.name()
}

/// Names the faulty paths and the controller's verdict; `None` if all paths work.
fn describe(
    node: NodeId,
    findings: &[(NodeId, PathCondition)],
    holds: &[NetworkHold],
    uses_kerberos: bool,
) -> Option<String> {
    let mut parts = Vec::new();
    for (peer, condition) in findings {
        let state = match condition {
            PathCondition::Doubtful | PathCondition::Recovering => continue,
            PathCondition::Lossy => "lose packets",
            PathCondition::Broken => "carry no data",
        };
        parts.push(format!("connections from node {node} to node {peer} {state}"));
    }
    if parts.is_empty() {
        // The demoted broker may be the only one that has noticed, and its own report may not get
        // through.
        let is_witness = |it: &&NetworkHold| it.blames(it.broker) && it.peers.contains(&node);
        let held = holds.iter().find(is_witness)?.broker;
        parts.push(format!("connections between node {node} and node {held} fail or lose packets"));
    }
    // A probe that gets no ticket looks like one whose packets are dropped.
    if uses_kerberos && findings.iter().any(|(_, it)| *it == PathCondition::Broken) {
        parts.push("they need Kerberos tickets, so first check that the KDC is running".to_owned());
    }
    for hold in holds {
        parts.push(if hold.peers.len() > 1 {
            format!("node {} is demoted, because several of its paths are faulty", hold.broker)
        } else {
            format!("node {} is demoted to avoid one path", hold.broker)
        });
    }
    Some(parts.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hold(peers: &[i32], condition: PathCondition) -> [NetworkHold; 1] {
        let peers = peers.iter().copied().map(NodeId).collect();
        [NetworkHold { broker: NodeId(1), peers, condition }]
    }

    #[test]
    fn the_peers_of_a_faulty_broker_report_it_without_findings_of_their_own() {
        let text = describe(NodeId(2), &[], &hold(&[2, 3], PathCondition::Broken), false);
        let expected = "connections between node 2 and node 1 fail or lose packets; node 1 is \
                        demoted, because several of its paths are faulty";
        assert_eq!(text.as_deref(), Some(expected));
    }

    #[test]
    fn a_broken_path_names_the_kdc_if_it_needs_tickets() {
        let names_kdc = |condition, uses_kerberos| {
            let text = describe(NodeId(2), &[(NodeId(1), condition)], &[], uses_kerberos);
            text.unwrap().contains("KDC")
        };
        assert!(names_kdc(PathCondition::Broken, true));
        assert!(!names_kdc(PathCondition::Broken, false) && !names_kdc(PathCondition::Lossy, true));
    }

    #[test]
    fn other_holds_are_left_to_the_brokers_with_findings() {
        for (node, holds) in [
            (4, hold(&[2, 3], PathCondition::Broken)),
            (2, hold(&[2, 3], PathCondition::Recovering)),
            (2, hold(&[2], PathCondition::Broken)),
        ] {
            assert_eq!(describe(NodeId(node), &[], &holds, false), None, "node {node}, {holds:?}");
        }
    }
}
