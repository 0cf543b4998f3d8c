//! Drives the [`DiskMonitor`] of this broker, and publishes its verdicts for the heartbeats.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::liveness::{
    DegradedDirectory, DirectorySample, DiskMonitor, DiskOutput, DiskSample, is_demotion_enabled,
};
use milena_protocol::ids::NodeId;
use milena_replication::peers::BrokerConnectionPool;
use milena_reports::status::query_over;
use milena_runtime::system::clock::SteadyClock;
use milena_runtime::system::tasks;
use milena_storage::LogDirectory;
use tokio::task::JoinHandle;
use tokio::time::{sleep_until, timeout};

use crate::broker::Broker;
use crate::controller::disk_status::{DiskCheckQuery, PEER_CHECK_TIMEOUT, write_wait};

/// The longest time between samples. The failure detector normally steps sooner, and samples share
/// its wake-up.
const MAX_SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// The number of brokers with which this one compares itself, unless more are voters.
const COMPARED_PEERS: usize = 4;

struct DiskWatch {
    broker: Arc<Broker>,
    monitor: DiskMonitor,
    /// Each with its last check.
    directories: Vec<(Arc<LogDirectory>, Option<JoinHandle<()>>)>,
    metadata_index: Option<usize>,
    connections: Arc<BrokerConnectionPool>,
    peer_checks: Option<JoinHandle<Vec<(NodeId, Duration)>>>,
}

/// Watches this broker's directories until the runtime shuts down. An only broker sets no timer.
pub async fn watch_disks(broker: Arc<Broker>) {
    if !is_demotion_enabled(broker.config.static_values()) {
        return;
    }
    broker.metadata.until(|image| image.brokers().len() > 1).await;
    let directories = || broker.replicas.all_directories();
    let mut watch = DiskWatch {
        broker: broker.clone(),
        monitor: DiskMonitor::default(),
        directories: directories().map(|it| (it.clone(), None)).collect(),
        metadata_index: directories().position(|it| it.path() == broker.config.metadata_log_dir),
        connections: Arc::new(broker.peers.questions.apart()),
        peer_checks: None,
    };
    let (clock, detector) = (SteadyClock::default(), broker.controllers.local.detector());
    loop {
        let (sample, mut outputs) = (watch.sample().await, Vec::new());
        watch.monitor.step(clock.now(), sample, &mut outputs);
        outputs.into_iter().for_each(|output| watch.execute(output));
        // First, or this node's controller would write the demotion to the degraded disk.
        watch.hand_over_if_due().await;
        watch.publish();
        match watch.monitor.deadline() {
            Some(deadline) => sleep_until(clock.at(deadline)).await,
            None => timeout(MAX_SAMPLE_INTERVAL, detector.stepped()).await.unwrap_or(()),
        }
    }
}

impl DiskWatch {
    async fn sample(&mut self) -> DiskSample {
        let peers = match self.peer_checks.take_if(|checks| checks.is_finished()) {
            Some(checks) => Some(checks.await.unwrap_or_default()),
            None => None,
        };
        let directories = self.directories.iter().map(|(directory, check)| DirectorySample {
            write_wait: write_wait(&self.broker.replicas, directory),
            is_checking: check.as_ref().is_some_and(|check| !check.is_finished()),
        });
        let directories: Vec<_> = directories.collect();
        let metadata_wait = match self.metadata_index {
            Some(index) if milena_client::simulation::is_active() => directories[index].write_wait,
            _ => self.broker.controllers.local.disks().metadata_work.oldest(),
        };
        let has_stall = !self.broker.metrics.observed.stalls.longest().is_zero();
        DiskSample { directories, metadata_wait, has_stall, peers }
    }

    fn execute(&mut self, output: DiskOutput) {
        match output {
            DiskOutput::Check(index) => {
                let (directory, check) = &mut self.directories[index];
                let (local, directory) = (self.broker.controllers.local.clone(), directory.clone());
                *check = Some(tasks::spawn(async move { local.disks().check(directory).await }));
            }
            DiskOutput::CheckPeers => {
                let (voters, mut peers) = (self.voters(), other_brokers(&self.broker));
                peers.sort_by_key(|id| !voters.contains(id));
                peers.truncate(COMPARED_PEERS.max(voters.len()));
                self.peer_checks = Some(tasks::spawn(check_peers(self.connections.clone(), peers)));
            }
        }
    }

    fn voters(&self) -> Vec<NodeId> {
        let view = self.broker.controllers.local.watch();
        view.borrow().members.iter().map(|voter| voter.key.id).collect()
    }

    async fn hand_over_if_due(&self) {
        let controllers = &self.broker.controllers;
        let is_due = |index| self.monitor.should_hand_over(index, &self.voters());
        if !controllers.local.is_active() || !self.metadata_index.is_some_and(is_due) {
            return;
        }
        let view = controllers.local.quorum();
        let has_resigned = *controllers.local.disks().resigned_in.lock() == Some(view.epoch);
        if view.is_leading && !has_resigned {
            warn!("resigning as active controller: the disk of the metadata log is degraded");
            controllers.active.hand_over(&view).await;
        }
    }

    fn publish(&self) {
        let degraded = self.directories.iter().enumerate().filter_map(|(index, (directory, _))| {
            let (condition, latency) = self.monitor.condition(index)?;
            let path = directory.path().display().to_string().as_str().into();
            Some(DegradedDirectory { id: directory.id(), path, condition, latency })
        });
        let degraded: Vec<_> = degraded.collect();
        if !self.broker.controllers.local.disks().set_own(degraded.clone()) {
            return;
        }
        if degraded.is_empty() {
            info!("no disk is degraded any more");
        }
        for DegradedDirectory { path, condition, latency, .. } in degraded {
            let latency_ms = latency.as_millis();
            warn!(%path, ?condition, latency_ms, "a disk is degraded");
        }
    }
}

pub(super) fn other_brokers(broker: &Broker) -> Vec<NodeId> {
    let image = broker.metadata.image();
    image.brokers().filter(|it| !it.fenced && it.id != broker.node_id).map(|it| it.id).collect()
}

/// Returns the duration of each peer's check. A silent peer counts as slow. One that is down, or
/// does not know the query, is omitted.
pub(super) async fn check_peers(
    connections: Arc<BrokerConnectionPool>,
    peers: Vec<NodeId>,
) -> Vec<(NodeId, Duration)> {
    let connections = &connections;
    let checks = peers.into_iter().map(|peer| async move {
        let query = async {
            let connection = connections.connection(peer).await?;
            query_over(&connection, peer, &DiskCheckQuery).await.ok()?
        };
        match timeout(PEER_CHECK_TIMEOUT, query).await {
            Ok(millis) => Some((peer, Duration::from_millis(millis?))),
            Err(_) => Some((peer, PEER_CHECK_TIMEOUT)),
        }
    });
    let results: Vec<_> = join_all(checks).await.into_iter().flatten().collect();
    debug!(?results, "other brokers have checked their disks");
    results
}
