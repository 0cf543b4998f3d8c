//! Stores which logs serve `acks=1`, and has their records replicated before the broker stops.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use milena_protocol::ids::Uuid;
use milena_runtime::jobs::{Failure, Job, JobBoard, JobError, JobSpec, Step, Wake};
use milena_runtime::system::blocking;
use tokio::time::sleep;

use super::context::MaintenanceContext;
use crate::replicas::replica_manager::ReplicaManager;

const DRAIN_PAUSE: Duration = Duration::from_millis(5);

/// Rejects `acks=1` from now on wherever another replica can take over, and waits until those
/// replicas have all acknowledged records. The caller limits the wait.
pub async fn drain_leader_acks(replicas: &ReplicaManager) {
    replicas.shared().is_handing_over.store(true, Ordering::SeqCst);
    let mut waiting = replicas.all();
    loop {
        let settle = move || {
            waiting.retain(|it| !it.gate().is_stalled() && !it.settle_leader_acks());
            waiting
        };
        waiting = blocking::spawn(settle).await.unwrap_or_default();
        if waiting.is_empty() {
            return;
        }
        sleep(DRAIN_PAUSE).await;
    }
}

pub(super) fn spawn_jobs(context: &MaintenanceContext, jobs: &JobBoard) {
    for directory in context.replicas.directories() {
        let job = LeaderAcks { replicas: context.replicas.clone(), directory: directory.id() };
        jobs.spawn(JobSpec::auxiliary("leader acks").delayed(), Box::new(job));
    }
}

struct LeaderAcks {
    replicas: Arc<ReplicaManager>,
    directory: Uuid,
}

impl Job for LeaderAcks {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async move {
            let (replicas, directory) = (self.replicas.clone(), self.directory);
            JobError::check(blocking::spawn(move || store_queued(&replicas, directory)).await?)
        })
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(self.replicas.shared().unstored_leader_acks(self.directory).added.notified())
    }
}

fn store_queued(replicas: &ReplicaManager, directory: Uuid) -> Vec<Failure> {
    let queue = &replicas.shared().unstored_leader_acks(directory).partitions;
    let (queued, mut failures) = (std::mem::take(&mut *queue.lock()), Vec::new());
    for partition in queued.into_iter().filter_map(|key| replicas.find(key)) {
        // A log that is offline has its own finding.
        if let Err(error) = partition.store_leader_acks()
            && error.is_transient()
        {
            queue.lock().push(partition.key());
            failures.push(Failure::of_partition(partition.topic(), partition.index(), &error));
        }
    }
    failures
}
