//! Reports to the active controller which data directory holds each replica of this broker.

use std::time::Duration;

use milena_cluster::wire::{assign_replicas_request, directory_assignment_results};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_replication::replicas::ReplicaManager;

use super::active_controller::ActiveController;

/// The pause before a report is repeated.
const REPORT_RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The maximum number of replicas per report; Apache Kafka's controller rejects more.
const MAX_ASSIGNMENTS_PER_REQUEST: usize = 2_250;

/// Reports to the controller the replicas whose directory differs from the metadata, until the
/// runtime shuts down (KIP-858).
pub async fn publish_directory_assignments(
    node: NodeId,
    replicas: &ReplicaManager,
    controller: &ActiveController,
) {
    let shared = replicas.shared();
    loop {
        let assignments = shared.next_directory_reports(MAX_ASSIGNMENTS_PER_REQUEST).await;
        let epoch = shared.broker_epoch().await;
        let request = assign_replicas_request(node, epoch, &assignments);
        let reply = controller.decided(request).await;
        let Err(code) = reply.and_then(|response| directory_assignment_results(&response)) else {
            continue;
        };
        if code == ErrorCode::UNSUPPORTED_VERSION {
            debug!("this metadata.version does not support directory assignments");
            continue;
        }
        debug!(%code, "the controller did not accept the directory assignments");
        assignments.into_iter().for_each(|assignment| shared.retry_report(assignment));
        tokio::time::sleep(REPORT_RETRY_INTERVAL).await;
    }
}
