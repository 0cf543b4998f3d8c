//! Maintains the data directories: syncs them, retries logs that could not be opened, and reports
//! replica locations to the controller.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::wire::{assign_replicas_request, directory_assignment_results};
use milena_protocol::error_code::ErrorCode;
use milena_storage::LogDirectory;
use tokio::time::{Instant, timeout};

use crate::broker::Broker;
use crate::system::blocking;

const LOGGER: &str = "milena_broker::background::log_directories";

/// How often directories without threads of their own are synced, as those threads would.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
/// How often to retry logs that could not be opened for lack of space.
const REOPEN_INTERVAL: Duration = Duration::from_secs(1);
/// Opening fewer logs than this is not logged.
const MIN_LOGS_TO_REPORT: usize = 1_000;
/// The pause before a report is repeated.
const REPORT_RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The bounds of the pause between two reviews of incomplete replicas.
const MIN_REVIEW_INTERVAL: Duration = Duration::from_millis(100);
const MAX_REVIEW_INTERVAL: Duration = Duration::from_secs(5);
/// The maximum number of replicas per report; Apache Kafka's controller rejects more.
const MAX_ASSIGNMENTS_PER_REQUEST: usize = 2_250;

/// Maintains the directories that have no threads of their own, until the runtime shuts down.
pub async fn maintain_directories(directories: Vec<Arc<LogDirectory>>) {
    loop {
        tokio::time::sleep(MAINTENANCE_INTERVAL).await;
        for directory in &directories {
            if let Err(error) = directory.maintain() {
                tracing::debug!(target: LOGGER, %error, "maintenance of a data directory failed");
            }
        }
    }
}

/// Opens the logs that were left closed at startup, and retries those that failed for lack of
/// space, until the runtime shuts down.
pub async fn open_remaining_logs(broker: Arc<Broker>) {
    loop {
        let began = Instant::now();
        let count = broker.replicas.waiting_count();
        while broker.replicas.waiting_count() > 0 {
            let opener = broker.clone();
            let opened = blocking::spawn(move || opener.replicas.open_next());
            if let Err(error) = opened.await {
                tracing::error!(
                    target: LOGGER, %error, "some logs stay closed until the node restarts"
                );
                return;
            }
        }
        if count >= MIN_LOGS_TO_REPORT {
            let took_ms = began.elapsed().as_millis() as u64;
            tracing::info!(target: LOGGER, count, took_ms, "the remaining logs are open");
        }
        if timeout(REOPEN_INTERVAL, broker.replicas.has_unopened()).await.is_err() {
            broker.replicas.retry_failed_logs();
        }
    }
}

/// Reports logs that go offline so that other replicas take over, until the runtime shuts down.
pub async fn report_offline_logs(broker: Arc<Broker>) {
    broker.replicas.report_offline_logs().await;
}

/// Periodically re-evaluates replicas that may be missing records, until the runtime shuts down.
pub async fn review_incomplete_replicas(broker: Arc<Broker>) {
    loop {
        broker.replicas.has_incomplete().await;
        let (began, reviewer) = (Instant::now(), broker.clone());
        if blocking::spawn(move || reviewer.replicas.review_incomplete()).await.is_err() {
            return;
        }
        // After a disk is lost, every replica on the broker may be incomplete.
        let pause = (began.elapsed() * 10).clamp(MIN_REVIEW_INTERVAL, MAX_REVIEW_INTERVAL);
        tokio::time::sleep(pause).await;
    }
}

/// Reports to the controller the replicas whose directory differs from the metadata, until the
/// runtime shuts down (KIP-858).
pub async fn publish_directory_assignments(broker: Arc<Broker>) {
    let shared = broker.replicas.shared();
    loop {
        let assignments = shared.next_directory_reports(MAX_ASSIGNMENTS_PER_REQUEST).await;
        let epoch = shared.broker_epoch().await;
        let request = assign_replicas_request(broker.node_id, epoch, &assignments);
        let answer = broker.active_controller.decided(request).await;
        let Err(code) = answer.and_then(|response| directory_assignment_results(&response)) else {
            continue;
        };
        if code == ErrorCode::UNSUPPORTED_VERSION {
            tracing::debug!(
                target: LOGGER, "this metadata.version does not support directory assignments"
            );
            continue;
        }
        tracing::debug!(
            target: LOGGER, %code, "the controller did not accept the directory assignments"
        );
        assignments.into_iter().for_each(|assignment| shared.retry_report(assignment));
        tokio::time::sleep(REPORT_RETRY_INTERVAL).await;
    }
}
