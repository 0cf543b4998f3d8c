//! Maintains the data directories: syncs them, opens the remaining logs, deletes the removed ones,
//! and reviews replicas that are offline or incomplete.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::replica::follower::LeaderAndEpoch;
use milena_runtime::jobs::{Failure, Job, JobBoard, JobError, JobSpec, Step, Wake};
use milena_runtime::system::blocking;
use milena_runtime::system::simulated_waits::{self, DiskWork};
use milena_storage::LogDirectory;
use tokio::time::{Instant, sleep_until};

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

/// Reports logs that go offline so that other replicas take over, until the runtime shuts down.
pub async fn report_offline_logs(context: Arc<MaintenanceContext>) {
    context.replicas.report_offline_logs().await;
}

/// Starts the jobs that open and delete logs in each directory, and the review of replicas.
pub(super) fn spawn_jobs(context: &Arc<MaintenanceContext>, jobs: &JobBoard) {
    for directory in 0..context.replicas.queues.len() {
        let loading = LogLoading { context: context.clone(), directory, has_new_logs: true };
        jobs.spawn(JobSpec::essential("log loading").with_long_steps(), Box::new(loading));
        let deletion = LogDeletion { context: context.clone(), directory };
        jobs.spawn(JobSpec::essential("log deletion").with_long_steps(), Box::new(deletion));
    }
    let metadata = Arc::clone(&context.metadata);
    let connector = BrokerConnector::new(PeerPurpose::Repair, &context.config, metadata);
    let brokers = BrokerConnectionPool::new(connector);
    let review = IncompleteReview { context: context.clone(), brokers, due_at: Instant::now() };
    jobs.spawn(JobSpec::auxiliary("incomplete replicas").delayed(), Box::new(review));
}

/// Opens the logs that were left closed at startup, and retries those that could not be opened.
/// Such logs have their own findings.
struct LogLoading {
    context: Arc<MaintenanceContext>,
    directory: usize,
    has_new_logs: bool,
}

impl Job for LogLoading {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async move {
            let directory = self.directory;
            let unopened = &self.context.replicas.queues[directory].unopened;
            if !std::mem::take(&mut self.has_new_logs) {
                unopened.retry_deferred();
            }
            let (began, count) = (Instant::now(), unopened.waiting_count());
            while unopened.waiting_count() > 0 {
                let replicas = self.context.replicas.clone();
                blocking::spawn(move || replicas.open_next(directory)).await?;
            }
            if count >= MIN_LOGS_TO_REPORT {
                let took_ms = began.elapsed().as_millis() as u64;
                info!(count, took_ms, "the remaining logs are open");
            }
            Ok(())
        })
    }

    fn pause(&self) -> Option<Duration> {
        Some(REOPEN_INTERVAL)
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(async move {
            self.context.replicas.queues[self.directory].unopened.grew().await;
            self.has_new_logs = true;
        })
    }
}

/// Deletes the logs of partitions that this broker no longer hosts.
struct LogDeletion {
    context: Arc<MaintenanceContext>,
    directory: usize,
}

impl Job for LogDeletion {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async move {
            let mut has_more = true;
            while has_more {
                let (replicas, directory) = (self.context.replicas.clone(), self.directory);
                has_more = blocking::spawn(move || replicas.delete_next(directory)).await?;
            }
            JobError::check(self.context.replicas.queues[self.directory].removed.take_failures())
        })
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(self.context.replicas.queues[self.directory].removed.added())
    }
}

/// Periodically re-evaluates replicas that may be missing records, while there are any.
struct IncompleteReview {
    context: Arc<MaintenanceContext>,
    brokers: BrokerConnectionPool,
    due_at: Instant,
}

impl Job for IncompleteReview {
    fn step(&mut self) -> Step<'_> {
        Box::pin(self.review())
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(async move {
            sleep_until(self.due_at).await;
            self.context.replicas.has_incomplete().await;
        })
    }
}

impl IncompleteReview {
    async fn review(&mut self) -> Result<(), JobError> {
        let (context, brokers) = (&self.context, &self.brokers);
        let all = context.replicas.all().into_iter();
        let incomplete = all.filter(|it| it.may_lack_records() && !it.gate().is_stalled());
        let due: Vec<_> = incomplete
            .filter_map(|it| Some((it.completeness().source_of_missing_start()?, it)))
            .collect();
        let results =
            join_all(due.into_iter().map(|due| refetch_missing_start(context, brokers, due))).await;
        let (began, reviewer) = (Instant::now(), context.clone());
        let reviewed = blocking::spawn(move || reviewer.replicas.review_incomplete()).await;
        // After a disk is lost, every replica on the broker may be incomplete.
        let pause = (began.elapsed() * 10).clamp(MIN_REVIEW_INTERVAL, MAX_REVIEW_INTERVAL);
        self.due_at = Instant::now() + pause;
        reviewed?;
        JobError::check(results.into_iter().filter_map(Result::err).collect())
    }
}

/// Empties a log to fetch it again, once the leader has the records on its disk.
async fn refetch_missing_start(
    context: &MaintenanceContext,
    brokers: &BrokerConnectionPool,
    (source, partition): (LeaderAndEpoch, Arc<Partition>),
) -> Result<(), Failure> {
    let (image, now) = (context.replicas.image(), context.clock.now());
    let synced =
        sync_replica(brokers, &image, partition.key(), (source.leader, source.epoch)).await;
    synced.map_err(|error| Failure::of_partition(partition.topic(), partition.index(), &error))?;
    _ = blocking::spawn(move || partition.completeness().refetch_missing_start(source, now)).await;
    Ok(())
}
