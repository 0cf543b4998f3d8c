//! Reads all logs of a node at a limited rate, so that damage is found while other replicas still
//! have a copy. `log_repair` repairs what it finds in partitions.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use milena_base::backoff::Backoff;
use milena_cluster::configs::broker_keys;
use milena_protocol::ids::{Offset, PartitionIndex, Uuid};
use milena_runtime::jobs::{Failure, Job, JobBoard, JobError, JobSpec, Step, Wake};
use milena_runtime::system::{blocking, tasks};
use milena_storage::{DamagedRange, LogReader, OffsetComparison, SegmentScrub, StorageError};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::context::MaintenanceContext;
use super::log_repair::adopted_offsets::compare_offsets;
use crate::replicas::partition::Partition;

/// The delay between startup and the first pass, unless the interval is shorter.
const FIRST_PASS_DELAY: Duration = Duration::from_secs(30);
/// The longest pause within a pass, so that a changed rate takes effect.
const SETTINGS_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The minimum cost of a step, so that many small files are throttled too.
const MIN_STEP_BYTES: u64 = 128 << 10;
/// The multiple of the configured rate at which adopted logs are first read.
const ADOPTION_SPEEDUP: u64 = 16;
/// The speedup of a scan that ignores the configured rate, even a rate of 0.
const UNTHROTTLED: u64 = u64::MAX;
/// The tries to confirm adopted logs after a start. The pause before each doubles from a second.
const ADOPTION_ROUNDS: u32 = 12;

/// Starts a pass over the metadata log and its snapshots.
pub type MetadataPass = Box<dyn Fn() -> Step<'static> + Send + Sync>;

/// Starts a pass every `milena.log.scrub.interval.ms`. Each directory has its own passes, as has
/// the metadata, so that none waits for a hung disk.
pub fn spawn_jobs(context: &Arc<MaintenanceContext>, metadata_pass: MetadataPass, jobs: &JobBoard) {
    if milena_client::simulation::is_active() {
        return;
    }
    let (mut targets, passed) = (vec![ScrubTarget::Metadata(metadata_pass)], Arc::default());
    for directory in context.replicas.directories() {
        let (context, id, root) = (context.clone(), directory.id(), directory.path().to_owned());
        tasks::spawn(async move { adopt_logs(&context, id, &root).await });
        targets.push(ScrubTarget::Directory(id));
    }
    for (index, target) in targets.into_iter().enumerate() {
        let job = Scrubber {
            context: context.clone(),
            target,
            index,
            passed: Arc::clone(&passed),
            began_at: None,
            elapsed: Duration::ZERO,
            failed: Vec::new(),
        };
        jobs.spawn(JobSpec::auxiliary("scrubber").with_long_steps().delayed(), Box::new(job));
    }
}

enum ScrubTarget {
    Metadata(MetadataPass),
    Directory(Uuid),
}

struct Scrubber {
    context: Arc<MaintenanceContext>,
    target: ScrubTarget,
    index: usize,
    /// The indexes of the scrubbers that have ended their part of the node's current pass.
    passed: Arc<Mutex<BTreeSet<usize>>>,
    /// When the last pass began.
    began_at: Option<Instant>,
    /// The time from then to the end of the last step.
    elapsed: Duration,
    /// The logs that a retry reads.
    failed: Vec<(Uuid, PartitionIndex)>,
}

impl Job for Scrubber {
    fn step(&mut self) -> Step<'_> {
        Box::pin(self.scrub())
    }

    fn pause(&self) -> Option<Duration> {
        let (interval, bytes_per_second) = settings(&self.context);
        let longest = if self.began_at.is_some() { interval } else { FIRST_PASS_DELAY };
        (bytes_per_second > 0).then_some(interval.min(longest).saturating_sub(self.elapsed))
    }
}

impl Scrubber {
    /// Runs a pass if one is due, and otherwise repeats what has failed in the last one.
    async fn scrub(&mut self) -> Result<(), JobError> {
        let context = &*self.context;
        let is_due = self.began_at.is_none_or(|at| at.elapsed() >= settings(context).0);
        if is_due {
            self.began_at = Some(Instant::now());
        }
        let result = match &self.target {
            ScrubTarget::Metadata(pass) => pass().await,
            ScrubTarget::Directory(id) => {
                let failed = std::mem::take(&mut self.failed);
                let keys = if is_due { logs_of_pass(context, *id) } else { failed };
                JobError::check(scrub_each(context, keys, &mut self.failed).await)
            }
        };
        if is_due {
            self.count_pass();
            if let ScrubTarget::Directory(id) = self.target {
                confirm_logs(context, id).await;
            }
        }
        self.elapsed = self.began_at.map_or(Duration::ZERO, |at| at.elapsed());
        result
    }

    fn count_pass(&self) {
        let (context, mut passed) = (&self.context, self.passed.lock());
        let directories = context.replicas.directories().len();
        if settings(context).1 > 0 && passed.insert(self.index) && passed.len() > directories {
            passed.clear();
            context.metrics.observed.damage.scrub_passes.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Scans the logs that remain when a replication factor is lowered, while the other replicas can
/// still repair them.
pub(super) fn spawn_reassignment_scans(context: &Arc<MaintenanceContext>, jobs: &JobBoard) {
    for directory in context.replicas.directories() {
        let job = ReassignmentScans { context: context.clone(), directory: directory.id() };
        jobs.spawn(
            JobSpec::auxiliary("reassignment scans").with_long_steps().delayed(),
            Box::new(job),
        );
    }
}

struct ReassignmentScans {
    context: Arc<MaintenanceContext>,
    directory: Uuid,
}

impl Job for ReassignmentScans {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async move {
            let (replicas, mut failures) = (&self.context.replicas, Vec::new());
            for key in replicas.due_scans() {
                let own = replicas.find(key).filter(|it| it.directory_id() == self.directory);
                let Some(partition) = own else { continue };
                match scan_log(&self.context, partition.reader(), UNTHROTTLED).await {
                    Ok(_) => replicas.note_scan(key),
                    Err(error) => failures.extend(scan_failure(&partition, &error)),
                }
            }
            JobError::check(failures)
        })
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(self.context.replicas.scan_due.notified())
    }
}

/// Gives the compacted logs of Apache Kafka or an earlier release their gap witnesses without
/// waiting for a pass, and compares their offsets. Later passes compare what is left.
async fn adopt_logs(context: &MaintenanceContext, directory: Uuid, root: &Path) {
    let mut scanned = BTreeSet::new();
    let mut pauses = Backoff::new(Duration::from_secs(1), Duration::MAX);
    for _ in 0..ADOPTION_ROUNDS {
        sleep(pauses.next_delay()).await;
        let path = root.to_owned();
        if !blocking::spawn(move || OffsetComparison::may_be_due_in(&path)).await.unwrap_or(false) {
            return;
        }
        for (topic_id, index) in unconfirmed_logs(context, directory).await {
            if let Ok(partition) = context.replicas.hosting(&topic_id, index)
                && scanned.insert((topic_id, index))
            {
                // The next pass reports an error.
                let _ = scan_log(context, partition.reader(), ADOPTION_SPEEDUP).await;
            }
        }
        confirm_logs(context, directory).await;
    }
}

/// The logs whose offsets are yet to be compared, unless the scrubber is disabled.
async fn unconfirmed_logs(
    context: &MaintenanceContext,
    directory: Uuid,
) -> Vec<(Uuid, PartitionIndex)> {
    if settings(context).1 == 0 {
        return Vec::new();
    }
    let partitions = partitions_in(context, directory);
    let due = blocking::spawn(move || {
        let due = partitions.into_iter().filter(|it| OffsetComparison::is_due(it.reader()));
        due.map(|it| (it.topic_id(), it.index())).collect::<Vec<_>>()
    });
    due.await.unwrap_or_default()
}

async fn confirm_logs(context: &MaintenanceContext, directory: Uuid) {
    for (topic_id, index) in unconfirmed_logs(context, directory).await {
        let Ok(partition) = context.replicas.hosting(&topic_id, index) else { continue };
        let pause = |bytes| pause(context, bytes, ADOPTION_SPEEDUP);
        if let Err(error) = compare_offsets(context, &partition, pause).await {
            debug!(%partition, %error, "cannot confirm the offsets yet");
        }
    }
}

/// Returns the scrub interval and the rate in bytes per second.
fn settings(context: &MaintenanceContext) -> (Duration, u64) {
    let image = context.metadata.image();
    let resolver = context.resolver(&image);
    let rate = resolver.broker(broker_keys::MILENA_LOG_SCRUB_BYTES_PER_SECOND);
    (resolver.broker(broker_keys::MILENA_LOG_SCRUB_INTERVAL_MS), rate)
}

fn logs_of_pass(context: &MaintenanceContext, directory: Uuid) -> Vec<(Uuid, PartitionIndex)> {
    let partitions = partitions_in(context, directory);
    let mut keys: Vec<_> = partitions.into_iter().map(|it| (it.topic_id(), it.index())).collect();
    // A node that restarts before its passes end must not always check the same partitions.
    let first = context.clock.now().0.unsigned_abs() as usize % keys.len().max(1);
    keys.rotate_left(first);
    keys
}

/// Scrubs logs, and adds those that it cannot read to `failed`.
async fn scrub_each(
    context: &MaintenanceContext,
    keys: Vec<(Uuid, PartitionIndex)>,
    failed: &mut Vec<(Uuid, PartitionIndex)>,
) -> Vec<Failure> {
    let mut failures = Vec::new();
    for (topic_id, index) in keys {
        let Ok(partition) = context.replicas.hosting(&topic_id, index) else { continue };
        if partition.reader().offsets().log_end_offset == Offset::ZERO {
            continue;
        }
        if let Err(error) = scrub_log(context, partition.reader()).await {
            failed.push((topic_id, index));
            failures.extend(scan_failure(&partition, &error));
        }
    }
    failures
}

fn scan_failure(partition: &Partition, error: &StorageError) -> Option<Failure> {
    // An offline log has its own finding.
    let is_gone = matches!(error, StorageError::Deleted | StorageError::Offline { .. });
    (!is_gone).then(|| Failure::of_partition(partition.topic(), partition.index(), error))
}

fn partitions_in(context: &MaintenanceContext, directory: Uuid) -> Vec<Arc<Partition>> {
    context.replicas.all().into_iter().filter(|it| it.directory_id() == directory).collect()
}

/// Scans the segments that a log has now, and returns their damage.
pub async fn scrub_log(
    context: &MaintenanceContext,
    log: &LogReader,
) -> Result<Vec<DamagedRange>, StorageError> {
    scan_log(context, log, 1).await
}

async fn scan_log(
    context: &MaintenanceContext,
    log: &LogReader,
    speedup: u64,
) -> Result<Vec<DamagedRange>, StorageError> {
    let (mut from, end) = (Offset::ZERO, log.offsets().log_end_offset);
    let (mut damage, mut current) = (Vec::new(), None::<SegmentScrub>);
    while from < end && (speedup == UNTHROTTLED || settings(context).1 > 0) {
        let (mut pacer, log, scrub) = (log.pacer(), log.clone(), current.take());
        let step = blocking::spawn(move || {
            let scrub = scrub.map_or_else(|| SegmentScrub::begin(&log, from), |it| Ok(Some(it)));
            let Some(mut scrub) = scrub? else { return Ok((0, ScrubStep::Finished(end, vec![]))) };
            let bytes = scrub.step()?;
            pacer.pause();
            Ok(match scrub.is_done() {
                true => (bytes, ScrubStep::Finished(scrub.base_offset().plus(1), scrub.finish())),
                false => (bytes, ScrubStep::Paused(Box::new(scrub))),
            })
        });
        // The task only fails when the runtime shuts down.
        let (bytes, step) = step.await.unwrap_or(Err(StorageError::Deleted))?;
        match step {
            ScrubStep::Paused(scrub) => current = Some(*scrub),
            ScrubStep::Finished(next, mut found) => {
                from = next;
                damage.append(&mut found);
            }
        }
        pause(context, bytes, speedup).await;
    }
    Ok(damage)
}

enum ScrubStep {
    Paused(Box<SegmentScrub>),
    /// The offset at which to look for the next segment, and the damage in this one.
    Finished(Offset, Vec<DamagedRange>),
}

/// Counts scrubbed bytes, and pauses for as long as the configured rate requires.
pub async fn throttle(context: &MaintenanceContext, bytes: u64) {
    pause(context, bytes, 1).await;
}

async fn pause(context: &MaintenanceContext, bytes: u64, speedup: u64) {
    context.metrics.observed.damage.scrubbed_bytes.fetch_add(bytes, Ordering::Relaxed);
    let bytes_per_second = settings(context).1.saturating_mul(speedup);
    if bytes > 0 && bytes_per_second > 0 && speedup != UNTHROTTLED {
        let seconds = bytes.max(MIN_STEP_BYTES) as f64 / bytes_per_second as f64;
        let _alone = context.scrub_pause.lock().await;
        sleep(Duration::from_secs_f64(seconds).min(SETTINGS_CHECK_INTERVAL)).await;
    }
}
