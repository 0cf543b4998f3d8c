//! Reports to the active controller which data directory holds each replica of this broker.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::controller::directories::DirectoryAssignment;
use milena_cluster::wire::{assign_replicas_request, directory_assignment_results};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_replication::replicas::ReplicaManager;
use milena_runtime::jobs::{Failure, Job, JobBoard, JobError, JobSpec, Step, Wake};
use tokio::time::{Instant, sleep_until};

use super::active_controller::ActiveController;

/// The pause before a report is repeated. The failover of a lost log waits for it.
const REPORT_RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The maximum number of replicas per report; Apache Kafka's controller rejects more.
const MAX_ASSIGNMENTS_PER_REQUEST: usize = 2_250;

/// Reports to the controller the replicas whose directory differs from the metadata (KIP-858).
pub fn spawn_job(
    node: NodeId,
    replicas: Arc<ReplicaManager>,
    controller: ActiveController,
    jobs: &JobBoard,
) {
    let job = DirectoryReports { node, replicas, controller, taken: Vec::new(), due_at: None };
    // Failed assignments may be withdrawn from the queue.
    let spec = JobSpec::essential("directory assignments");
    jobs.spawn(spec.forgetting_after(2 * REPORT_RETRY_INTERVAL), Box::new(job));
}

struct DirectoryReports {
    node: NodeId,
    replicas: Arc<ReplicaManager>,
    controller: ActiveController,
    taken: Vec<DirectoryAssignment>,
    /// Set after a failure. The assignments wait in the queue, where newer ones replace them.
    due_at: Option<Instant>,
}

impl Job for DirectoryReports {
    fn step(&mut self) -> Step<'_> {
        Box::pin(self.report())
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(async move {
            if let Some(due_at) = self.due_at {
                sleep_until(due_at).await;
            }
            let shared = self.replicas.shared();
            self.taken = shared.next_directory_reports(MAX_ASSIGNMENTS_PER_REQUEST).await;
        })
    }
}

impl DirectoryReports {
    async fn report(&mut self) -> Result<(), JobError> {
        let (shared, assignments) = (self.replicas.shared(), std::mem::take(&mut self.taken));
        self.due_at = None;
        if assignments.is_empty() {
            return Ok(());
        }
        let epoch = shared.broker_epoch().await;
        let request = assign_replicas_request(self.node, epoch, &assignments);
        let reply = self.controller.decided(request).await;
        let Err(code) = reply.and_then(|response| directory_assignment_results(&response)) else {
            return Ok(());
        };
        if code == ErrorCode::UNSUPPORTED_VERSION {
            debug!("this metadata.version does not support directory assignments");
            return Ok(());
        }
        assignments.into_iter().for_each(|assignment| shared.retry_report(assignment));
        self.due_at = Some(Instant::now() + REPORT_RETRY_INTERVAL);
        Err(Failure::new(&format!("the controller does not accept them: {code}")).into())
    }
}
