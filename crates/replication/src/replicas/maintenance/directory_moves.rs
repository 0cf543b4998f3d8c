//! Moves replicas between this broker's data directories, as requested by AlterReplicaLogDirs.
//!
//! A move copies the log until it has caught up, notifies the controller of the new directory, and
//! keeps copying until the metadata reflects it. The copy then takes over.
//! `num.replica.alter.log.dirs.threads` limits the concurrent moves (default: one per directory),
//! and `replica.alter.log.dirs.io.max.bytes.per.second` limits their combined rate.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use milena_cluster::configs::broker_keys;
use milena_cluster::metadata::image::MetadataImage;
use milena_reports::health::ProblemKind;
use milena_runtime::system::blocking;
use milena_runtime::telemetry::problems::Failure;
use milena_storage::{IoThrottle, MoveError, ReadError, StorageError};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::context::MaintenanceContext;
use crate::replicas::disks::directory_moves::ReplicaMove;

/// Bounds on the bytes copied per step. Within them, a step copies one second's worth.
const MOST_STEP_BYTES: usize = 1 << 20;
const LEAST_STEP_BYTES: usize = 4 << 10;
/// How often a caught-up copy polls for new records while it waits for the controller.
const TAIL_INTERVAL: Duration = Duration::from_millis(10);
/// The backoff after a full disk or a lack of file descriptors.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The maximum number of attempts at a copy that diverges from the log.
const MAX_ATTEMPTS: u32 = 3;

/// Runs this broker's moves until the runtime shuts down.
pub async fn move_replicas(context: Arc<MaintenanceContext>) {
    let directories = context.replicas.directories().len();
    let threads = context.config.get(broker_keys::NUM_REPLICA_ALTER_LOG_DIRS_THREADS);
    let threads = threads.and_then(|count| usize::try_from(count).ok()).unwrap_or(directories);
    let pace = Arc::new(Mutex::new(IoThrottle::new(f64::MAX)));
    let mut running = JoinSet::new();
    loop {
        let next = context.replicas.moves().next().await;
        while running.len() >= threads.max(1) {
            running.join_next().await;
        }
        let run = RunningMove { context: context.clone(), pace: pace.clone(), moving: next };
        running.spawn(run.until_it_ends());
    }
}

/// A move in progress.
struct RunningMove {
    context: Arc<MaintenanceContext>,
    pace: Arc<Mutex<IoThrottle>>,
    moving: Arc<ReplicaMove>,
}

/// When the next step of a move runs.
enum NextStep {
    Now,
    After(Duration),
    /// The move is complete.
    Never,
}

impl RunningMove {
    async fn until_it_ends(self) {
        let (partition, path) = (self.moving.partition(), self.moving.target().path().display());
        info!(
            %partition, to = %path, "moving a replica to another log directory"
        );
        let began = Instant::now();
        let (mut attempts, mut is_announced) = (1, false);
        let board = &self.context.metrics.observed.problems;
        let problems = board.source(ProblemKind::FailingAuxiliaryJob, "log directory move");
        while let Ok(false) = self.blocking(|moving| Ok(moving.has_ended())).await {
            let limit = self.bytes_per_second(&self.context.metadata.image_owned());
            let next = match self.step(limit, &mut is_announced).await {
                Ok(next) => {
                    problems.report(Vec::new());
                    next
                }
                Err(error) if error.is_transient() => {
                    let (topic, index) = (partition.topic(), partition.index());
                    problems.report(vec![Failure::of_partition(topic, index, &error)]);
                    NextStep::After(RETRY_INTERVAL)
                }
                // The partition was deleted, which is logged elsewhere.
                Err(MoveError::Log(ReadError::Storage(StorageError::Deleted))) => break,
                Err(error @ MoveError::Copy(_)) if attempts < MAX_ATTEMPTS => {
                    warn!(
                        %partition, %error, "restarting a log directory move"
                    );
                    attempts += 1;
                    NextStep::Now
                }
                Err(error) => {
                    error!(
                        %partition, to = %path, %error,
                        "a log directory move was abandoned"
                    );
                    self.context.replicas.moves().counts.failed.fetch_add(1, Ordering::Relaxed);
                    break;
                }
            };
            match next {
                NextStep::Now => {}
                NextStep::After(rest) => self.pause(rest, limit).await,
                NextStep::Never => {
                    self.context.replicas.lanes().reassign_lane(partition);
                    self.context.replicas.lanes().announce();
                    self.context.replicas.moves().counts.completed.fetch_add(1, Ordering::Relaxed);
                    let took_ms = began.elapsed().as_millis() as u64;
                    info!(
                        %partition, to = %path, took_ms,
                        "moved a replica to another log directory"
                    );
                }
            }
        }
        let (context, moving) = (self.context.clone(), self.moving.clone());
        // Removes the copy, unless the move has completed.
        drop(blocking::spawn(move || context.replicas.give_up(&moving)).await);
    }

    /// Waits for `rest`, which can be an hour under a low `limit`. It ends early if the limit is
    /// raised, or if the move is cancelled, because other moves are waiting for their turn.
    async fn pause(&self, rest: Duration, limit: i64) {
        tokio::select! {
            biased;
            () = self.moving.given_up() => {}
            () = self.context.metadata.until(|image| self.bytes_per_second(image) > limit) => {}
            () = tokio::time::sleep(rest) => {}
        }
    }

    async fn step(&self, limit: i64, is_announced: &mut bool) -> Result<NextStep, MoveError> {
        let now = self.context.clock.now();
        let step = usize::try_from(limit).unwrap_or(usize::MAX);
        let step = step.clamp(LEAST_STEP_BYTES, MOST_STEP_BYTES);
        let copied = self.blocking(move |moving| moving.copy_paced(step, now)).await?;
        let replicas = &self.context.replicas;
        let (partition, target) = (self.moving.partition(), self.moving.target_id());
        if copied > 0 {
            replicas.moves().copied(copied);
            let mut pace = self.pace.lock();
            pace.set_limit(limit as f64);
            let rest = pace.throttle_delay(Instant::now().into_std(), copied);
            return Ok(if rest.is_zero() { NextStep::Now } else { NextStep::After(rest) });
        }
        if !std::mem::replace(is_announced, true) {
            replicas.announce(partition, target);
        }
        if !replicas.is_named(partition, target) {
            return Ok(NextStep::After(TAIL_INTERVAL));
        }
        let has_moved = self.blocking(move |moving| {
            moving.settle()?;
            moving.take_over(now)
        });
        Ok(if has_moved.await? { NextStep::Never } else { NextStep::Now })
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&ReplicaMove) -> Result<T, MoveError> + Send + 'static,
    ) -> Result<T, MoveError> {
        let moving = self.moving.clone();
        let done = blocking::spawn(move || work(&moving)).await;
        done.unwrap_or_else(|error| Err(MoveError::Copy(error.to_string())))
    }

    fn bytes_per_second(&self, image: &MetadataImage) -> i64 {
        let resolver = self.context.resolver(image);
        resolver.broker(broker_keys::REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND)
    }
}
