//! Starts a cluster, runs an operation beside its fault, and checks that the cluster heals.

use std::rc::Rc;
use std::time::Duration;

use milena_reports::health::check_cluster;
use milena_seeds::Rng;
use tokio::time::sleep;

use super::case::{Fault, FreeSpace};
use super::cluster::Cluster;
use super::full_disk;
use super::requests::{create_topics, eventually};
use super::scenario::{Operation, Scenario};
use crate::clients::set_features;
use crate::enumeration::{RunError, Session};

/// Between the periodic syncs of two nodes, where a record must be synced on only one of them.
const SYNC_GAP: Duration = Duration::from_millis(200);
/// Steps are counted for this long after an operation, which includes a periodic sync of each node.
const AFTERMATH: Duration = Duration::from_millis(1_100);
/// A node returns before the controller has fenced it, or after.
const OUTAGES: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(4)];
/// The finding that may remain after a power cut has taken unsynced records.
const LOST_RECORDS: &str = "partitions that have lost records";

pub(super) struct Stage {
    pub(super) cluster: Rc<Cluster>,
    pub(super) scenario: Scenario,
    pub(super) session: Session,
}

impl Stage {
    pub(super) async fn start(cluster: Rc<Cluster>) -> Result<Self, RunError> {
        let scenario = cluster.case.scenario;
        for node in 0..scenario.nodes {
            cluster.start(node).await;
            if matches!(scenario.operation, Operation::Reassignment { .. }) {
                sleep(SYNC_GAP).await;
            }
        }
        let session = Session::open(scenario.nodes).await?;
        eventually("setup", async || {
            if session.admin.describe_cluster().await?.brokers.len() < scenario.nodes {
                return Err("a broker does not join".into());
            }
            Ok(set_features(&session.admin, None).await?)
        })
        .await?;
        if let Some((_, Fault::FullDisk { node, .. })) = cluster.case.fault {
            cluster.keep_reserve(node);
        }
        create_topics(&session, &full_disk::topics(scenario.nodes)).await?;
        Ok(Self { cluster, scenario, session })
    }

    /// Names the following steps.
    pub(super) fn enter(&self, phase: impl Into<String>) {
        let phase = phase.into();
        self.cluster.history.note(None, &phase);
        self.cluster.counter.enter(phase);
    }

    /// Returns whether acknowledged records must survive the fault.
    pub(super) fn keeps_acknowledged(&self) -> bool {
        self.scenario.durability.is_synced() || !self.cluster.case.cuts_power()
    }

    /// Waits until every node has just synced its logs, the last node last.
    pub(super) async fn wait_for_syncs(&self) {
        self.cluster.wait_for_sync(0).await;
        if self.scenario.nodes > 1 {
            self.cluster.wait_for_sync(self.scenario.nodes - 1).await;
        }
    }

    /// Runs an operation, and returns once it has finished and the fault is over.
    pub(super) async fn perform(
        &self,
        operation: impl Future<Output = Result<(), RunError>>,
    ) -> Result<(), RunError> {
        let counter = &self.cluster.counter;
        let operation = async {
            operation.await?;
            self.enter("aftermath");
            tokio::select! {
                biased;
                () = counter.struck() => {}
                () = sleep(AFTERMATH) => {}
            }
            counter.finish();
            Ok(())
        };
        tokio::try_join!(Box::pin(operation), Box::pin(self.outlast_fault())).map(drop)
    }

    async fn outlast_fault(&self) -> Result<(), RunError> {
        let cluster = &self.cluster;
        let Some((step, fault)) = &cluster.case.fault else { return Ok(()) };
        tokio::select! {
            biased;
            () = cluster.counter.struck() => {}
            () = cluster.counter.finished() => return Err(format!("setup: no step {step}").into()),
        }
        let mut rng = Rng::new(cluster.case.seed());
        match fault {
            Fault::PowerCut { nodes, .. } => {
                let (early, late): (Vec<usize>, _) = nodes.iter().partition(|_| rng.one_in(2));
                for (outage, nodes) in OUTAGES.into_iter().zip([early, late]) {
                    sleep(if nodes.is_empty() { Duration::ZERO } else { outage }).await;
                    for node in nodes {
                        cluster.start(node).await;
                    }
                }
                for node in nodes {
                    eventually("start", async || cluster.require_serving(*node)).await?;
                }
            }
            Fault::FullDisk { node, left } => {
                // A request that waits would block those behind it on a shared connection.
                let session = Session::open(self.scenario.nodes).await?;
                let restarts = rng.one_in(2);
                full_disk::check_while_full(cluster, &session, (*node, *left), restarts).await?;
                if self.scenario.needs_no_space() {
                    cluster.counter.finished().await;
                }
                if restarts && *left == FreeSpace::Nothing {
                    full_disk::check_start_without_reserve(cluster, *node).await?;
                }
                cluster.history.note(None, "the disk has space again");
                cluster.volume(*node).free();
                full_disk::check_after_freeing(&session).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn require_health(&self) -> Result<(), RunError> {
        eventually("unhealthy", async || {
            let diagnosis = check_cluster(&self.session.admin).await?.diagnosis;
            let mut findings = diagnosis.findings;
            findings.retain(|finding| finding.kind != LOST_RECORDS || self.keeps_acknowledged());
            match findings.first() {
                Some(finding) => Err(format!("{}: {:?}", finding.title, finding.which).into()),
                None => Ok(()),
            }
        })
        .await
    }
}
