//! Maintains the data directories: syncs them, opens the remaining logs, deletes the removed ones,
//! and reviews replicas that are offline or incomplete.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::replica::follower::LeaderAndEpoch;
use milena_runtime::system::blocking;
use milena_runtime::system::simulated_waits::{self, DiskWork};
use milena_storage::LogDirectory;
use tokio::time::{Instant, timeout};

use super::context::MaintenanceContext;
use crate::peers::{BrokerConnectionPool, BrokerConnector, PeerPurpose};
use crate::replicas::partition::Partition;
use crate::replicas::replica_syncs::sync_replica;

/// How often directories without threads of their own are synced, as those threads would.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
/// How often to retry logs that could not be opened for lack of space.
const REOPEN_INTERVAL: Duration = Duration::from_secs(1);
/// Opening fewer logs than this is not logged.
const MIN_LOGS_TO_REPORT: usize = 1_000;
/// The bounds of the pause between two reviews of incomplete replicas.
const MIN_REVIEW_INTERVAL: Duration = Duration::from_millis(100);
const MAX_REVIEW_INTERVAL: Duration = Duration::from_secs(5);

/// Maintains the directories that have no threads of their own, until the runtime shuts down.
pub async fn maintain_directories(directories: Vec<Arc<LogDirectory>>) {
    loop {
        tokio::time::sleep(MAINTENANCE_INTERVAL).await;
        simulated_waits::wait(DiskWork::Sync).await;
        for directory in &directories {
            if let Err(error) = directory.maintain() {
                debug!(%error, "maintenance of a data directory failed");
            }
        }
    }
}

/// Opens the logs that were left closed at startup, and retries those that could not be
/// opened, until the runtime shuts down.
pub async fn open_remaining_logs(context: Arc<MaintenanceContext>) {
    join_all((0..context.replicas.queues.len()).map(|it| open_logs_of(&context, it))).await;
}

async fn open_logs_of(context: &MaintenanceContext, directory: usize) {
    let unopened = &context.replicas.queues[directory].unopened;
    loop {
        let began = Instant::now();
        let count = unopened.waiting_count();
        while unopened.waiting_count() > 0 {
            let replicas = context.replicas.clone();
            let opened = blocking::spawn(move || replicas.open_next(directory));
            if let Err(error) = opened.await {
                error!(
                    %error, "some logs stay closed until the node restarts"
                );
                return;
            }
        }
        if count >= MIN_LOGS_TO_REPORT {
            let took_ms = began.elapsed().as_millis() as u64;
            info!(count, took_ms, "the remaining logs are open");
        }
        if timeout(REOPEN_INTERVAL, unopened.grew()).await.is_err() {
            unopened.retry_deferred();
        }
    }
}

/// Deletes the logs of partitions that this broker no longer hosts, until the runtime shuts down.
pub async fn delete_removed_logs(context: Arc<MaintenanceContext>) {
    join_all((0..context.replicas.queues.len()).map(|it| delete_logs_of(&context, it))).await;
}

async fn delete_logs_of(context: &MaintenanceContext, directory: usize) {
    loop {
        let replicas = context.replicas.clone();
        match blocking::spawn(move || replicas.delete_next(directory)).await {
            Ok(true) => {}
            Ok(false) => context.replicas.queues[directory].removed.added().await,
            Err(_) => return,
        }
    }
}

/// Reports logs that go offline so that other replicas take over, until the runtime shuts down.
pub async fn report_offline_logs(context: Arc<MaintenanceContext>) {
    context.replicas.report_offline_logs().await;
}

/// Periodically re-evaluates replicas that may be missing records, until the runtime shuts down.
pub async fn review_incomplete_replicas(context: Arc<MaintenanceContext>) {
    let metadata = Arc::clone(&context.metadata);
    let connector = BrokerConnector::new(PeerPurpose::Repair, &context.config, metadata);
    let brokers = BrokerConnectionPool::new(connector);
    loop {
        context.replicas.has_incomplete().await;
        let all = context.replicas.all().into_iter();
        let incomplete = all.filter(|it| it.may_lack_records() && !it.gate().is_stalled());
        let due: Vec<_> =
            incomplete.filter_map(|it| Some((it.source_of_missing_start()?, it))).collect();
        join_all(due.into_iter().map(|due| refetch_missing_start(&context, &brokers, due))).await;
        let (began, reviewer) = (Instant::now(), context.clone());
        if blocking::spawn(move || reviewer.replicas.review_incomplete()).await.is_err() {
            return;
        }
        // After a disk is lost, every replica on the broker may be incomplete.
        let pause = (began.elapsed() * 10).clamp(MIN_REVIEW_INTERVAL, MAX_REVIEW_INTERVAL);
        tokio::time::sleep(pause).await;
    }
}

/// Empties a log to fetch it again, once the leader has the records on its disk.
async fn refetch_missing_start(
    context: &MaintenanceContext,
    brokers: &BrokerConnectionPool,
    (source, partition): (LeaderAndEpoch, Arc<Partition>),
) {
    let (image, now) = (context.replicas.image(), context.clock.now());
    match sync_replica(brokers, &image, partition.key(), (source.leader, source.epoch)).await {
        Ok(()) => _ = blocking::spawn(move || partition.refetch_missing_start(source, now)).await,
        Err(error) => debug!(%partition, error, "the log is fetched again later"),
    }
}
