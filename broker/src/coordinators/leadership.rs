//! Loads coordinators as soon as this broker leads their partitions, so that their timeouts fire
//! even without client requests.

use std::sync::Arc;

use milena_cluster::coordinator::CoordinatorMachine;
use milena_replication::replicas::ReplicaManager;
use milena_runtime::jobs::{Failure, Job, JobBoard, JobError, JobSpec, Step, Wake};
use tokio::sync::watch;

use super::shards::CoordinatorShards;

/// Starts a job that unloads and loads coordinators as partition leadership moves. They have work
/// without a request: the markers of a decided transaction, or obsolete records to delete.
pub fn follow_leadership<M: CoordinatorMachine>(
    name: &'static str,
    shards: &Arc<CoordinatorShards<M>>,
    replicas: &Arc<ReplicaManager>,
    jobs: &JobBoard,
) {
    let job =
        CoordinatorLoading { shards: shards.clone(), leadership: replicas.shared().leadership() };
    jobs.spawn(JobSpec::essential(name), Box::new(job));
}

struct CoordinatorLoading<M: CoordinatorMachine> {
    shards: Arc<CoordinatorShards<M>>,
    leadership: watch::Receiver<u64>,
}

impl<M: CoordinatorMachine> Job for CoordinatorLoading<M> {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async move {
            self.shards.resign();
            let Some(code) = self.shards.all().await.missing else { return Ok(()) };
            let cause = format!("a coordinator cannot be loaded ({code}); see the node's log");
            Err(JobError::from(Failure::of_topic(self.shards.topic(), &cause)))
        })
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(async move {
            // The channel stays open, because the job holds the replicas.
            let _ = self.leadership.changed().await;
        })
    }
}
