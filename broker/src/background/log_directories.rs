//! Upkeep of the data directories: syncs, logs that could not be opened, and what the controller
//! knows of where replicas are.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::wire::{assign_replicas_request, directory_assignment_results};
use milena_protocol::error_code::ErrorCode;
use milena_storage::LogDirectory;
use tokio::time::{Instant, timeout};

use crate::broker::Broker;
use crate::system::blocking;

/// How often directories without threads of their own are synced, as those threads would.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
/// How often logs are tried again that could not be opened for lack of room.
const REOPEN_INTERVAL: Duration = Duration::from_secs(1);
/// Fewer logs are opened without a line in the log.
const WORTH_TELLING: usize = 1_000;
/// The pause before a report is repeated.
const REPORT_RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The bounds of the pause between two reviews of incomplete replicas.
const MIN_REVIEW_INTERVAL: Duration = Duration::from_millis(100);
const MAX_REVIEW_INTERVAL: Duration = Duration::from_secs(5);
/// Replicas in one report; Apache Kafka's controller refuses more.
const MAX_ASSIGNMENTS_PER_REQUEST: usize = 2_250;

/// Does the work of directories that have no threads of their own, until the runtime ends.
pub async fn maintain_directories(directories: Vec<Arc<LogDirectory>>) {
    loop {
        tokio::time::sleep(MAINTENANCE_INTERVAL).await;
        for directory in &directories {
            if let Err(error) = directory.maintain() {
                tracing::debug!(%error, "maintenance of a data directory failed");
            }
        }
    }
}

/// Opens the logs that were left closed at the start, and tries those again for which there was no
/// room, until the runtime ends.
pub async fn open_remaining_logs(broker: Arc<Broker>) {
    loop {
        let began = Instant::now();
        let count = broker.replicas.waiting_count();
        while broker.replicas.waiting_count() > 0 {
            let opener = broker.clone();
            let opened = blocking::spawn(move || opener.replicas.open_next());
            if let Err(error) = opened.await {
                tracing::error!(%error, "some logs stay closed until the next start");
                return;
            }
        }
        if count >= WORTH_TELLING {
            let took_ms = began.elapsed().as_millis() as u64;
            tracing::info!(count, took_ms, "the remaining logs are open");
        }
        if timeout(REOPEN_INTERVAL, broker.replicas.has_unopened()).await.is_err() {
            broker.replicas.retry_failed_logs();
        }
    }
}

/// Lets other replicas take over from logs that go offline, until the runtime ends.
pub async fn report_offline_logs(broker: Arc<Broker>) {
    broker.replicas.report_offline_logs().await;
}

/// Lets replicas that may lack records decide again while there are any, until the runtime ends.
pub async fn review_incomplete_replicas(broker: Arc<Broker>) {
    loop {
        broker.replicas.has_incomplete().await;
        let (began, reviewer) = (Instant::now(), broker.clone());
        if blocking::spawn(move || reviewer.replicas.review_incomplete()).await.is_err() {
            return;
        }
        // After the loss of a disk there are as many as the broker has partitions.
        let pause = (began.elapsed() * 10).clamp(MIN_REVIEW_INTERVAL, MAX_REVIEW_INTERVAL);
        tokio::time::sleep(pause).await;
    }
}

/// Reports replicas to the controller that are in other directories than the metadata says, until
/// the runtime ends (KIP-858).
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
            tracing::debug!("this version of the metadata does not name directories");
            continue;
        }
        tracing::debug!(%code, "the controller did not take the directories of replicas");
        assignments.into_iter().for_each(|assignment| shared.retry_report(assignment));
        tokio::time::sleep(REPORT_RETRY_INTERVAL).await;
    }
}
