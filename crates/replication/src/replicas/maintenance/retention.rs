//! Deletes segments that exceed the retention time or size.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::configs::broker_keys;
use milena_runtime::jobs::{Failure, Job, JobBoard, JobError, JobSpec, Step, Wake};
use milena_runtime::system::blocking;
use milena_runtime::telemetry::names::TruncatedList;
use milena_storage::{LogDirectory, ProducerBudget as _, RetentionTime, SpaceState, StorageError};
use tokio::time::{Instant, sleep_until};

use super::context::MaintenanceContext;

/// How often retention is applied to logs on a full disk.
const FULL_DISK_INTERVAL: Duration = Duration::from_secs(1);
/// The same on a low disk, and how often the others are checked, so that an idle node can sleep.
const FREE_DISK_INTERVAL: Duration = Duration::from_secs(5);
/// How often retention, which also expires producers, is applied while their memory is scarce.
const SCARCE_MEMORY_INTERVAL: Duration = Duration::from_secs(30);

/// Applies retention to all logs every `log.retention.check.interval.ms`. Logs on a full disk are
/// checked every second, so that deleted records and changed settings free space immediately. No
/// directory waits for another.
pub(super) fn spawn_jobs(context: &Arc<MaintenanceContext>, jobs: &JobBoard) {
    for directory in context.replicas.directories() {
        let (context, directory) = (context.clone(), directory.clone());
        let job = Retention { context, directory, space_checked_at: Instant::now() };
        jobs.spawn(JobSpec::essential("retention").delayed(), Box::new(job));
    }
}

struct Retention {
    context: Arc<MaintenanceContext>,
    directory: Arc<LogDirectory>,
    space_checked_at: Instant,
}

impl Job for Retention {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async move {
            let (context, directory) = (self.context.clone(), self.directory.clone());
            let failures = blocking::spawn(move || apply_retention(&context, &directory)).await?;
            self.space_checked_at = Instant::now();
            JobError::check(failures)
        })
    }

    fn pause(&self) -> Option<Duration> {
        Some(self.context.config.get(broker_keys::LOG_RETENTION_CHECK_INTERVAL_MS))
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(async move {
            let began = Instant::now();
            loop {
                let is_full = self.directory.is_full();
                let pause = if is_full { FULL_DISK_INTERVAL } else { FREE_DISK_INTERVAL };
                sleep_until(self.space_checked_at + pause).await;
                self.space_checked_at = Instant::now();
                let producers = self.context.replicas.shared().producers.get();
                let is_expiry_due = began.elapsed() >= SCARCE_MEMORY_INTERVAL
                    && producers.is_some_and(|memory| memory.is_scarce());
                if is_expiry_due || self.directory.space().state != SpaceState::Fine {
                    return;
                }
            }
        })
    }
}

fn apply_retention(context: &MaintenanceContext, directory: &LogDirectory) -> Vec<Failure> {
    let (time, mut pacer) = (context.metadata.clock().check(), directory.pacer());
    let now = RetentionTime { now: time.expiry, unproven: time.unproven, steady: time.steady };
    let (mut segments, mut partitions, mut failures) = (0, BTreeSet::new(), Vec::new());
    for partition in context.replicas.all() {
        if partition.directory_id() != directory.id() {
            continue;
        }
        pacer.pause();
        // Otherwise one old record with `acks=1` would make each crash look like a loss.
        partition.expire_leader_acks();
        match partition.retain(now) {
            Ok(0) | Err(StorageError::Deleted) => {}
            Ok(removed) => {
                segments += removed;
                partitions.insert(partition.to_string());
            }
            Err(error) if error.is_offline() => {}
            Err(error) => {
                failures.push(Failure::of_partition(partition.topic(), partition.index(), &error));
            }
        }
    }
    if segments > 0 {
        let (count, which) = (partitions.len(), TruncatedList(&partitions));
        info!(
            segments, partitions = count, %which, "retention deleted segments"
        );
    }
    if let Err(error) = directory.retry_unlinks() {
        // The name of the file would reveal its topic.
        let path = directory.path().display();
        let cause = format!("cannot remove *.deleted or *-delete below {path}: {error}");
        failures.push(Failure::new(&cause));
    }
    failures
}
