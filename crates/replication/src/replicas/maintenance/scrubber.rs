//! Reads all logs of a node at a limited rate, so that damage is found while other replicas still
//! have a copy. `log_repair` repairs what it finds in partitions.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use milena_base::collections::OrdSet;
use milena_cluster::configs::broker_keys;
use milena_protocol::ids::{Offset, PartitionIndex, Uuid};
use milena_runtime::system::blocking;
use milena_storage::{DamagedRange, LogReader, OffsetComparison, SegmentScrub, StorageError};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::context::MaintenanceContext;
use super::log_repair::adopted_offsets::compare_offsets;
use crate::replicas::partition::Partition;

/// The delay between startup and the first pass, unless the interval is shorter.
const FIRST_PASS_DELAY: Duration = Duration::from_secs(30);
/// How often a waiting scrubber checks for changed settings.
const SETTINGS_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The minimum cost of a step, so that many small files are throttled too.
const MIN_STEP_BYTES: u64 = 128 << 10;
/// The multiple of the configured rate at which adopted logs are first read.
const ADOPTION_SPEEDUP: u64 = 16;
/// The speedup of a scan that ignores the configured rate, even a rate of 0.
const UNTHROTTLED: u64 = u64::MAX;
/// The tries to confirm adopted logs after a start. The pause before each doubles from a second.
const ADOPTION_ROUNDS: u32 = 12;

/// Starts a pass every `milena.log.scrub.interval.ms`, until the runtime shuts down. Each
/// directory has its own passes, as has `scrub_metadata`, so that none waits for a hung disk.
pub async fn scrub_logs<F: Future<Output = ()>>(
    context: Arc<MaintenanceContext>,
    scrub_metadata: impl Fn() -> F,
) {
    if milena_client::simulation::is_active() {
        return;
    }
    let (context, directories) = (&*context, context.replicas.directories());
    let passed = Mutex::new(OrdSet::new());
    let note_pass = &|directory: Option<Uuid>| {
        let mut passed = passed.lock();
        if settings(context).1 > 0 && passed.insert(directory) && passed.len() > directories.len() {
            passed.clear();
            context.metrics.observed.damage.scrub_passes.fetch_add(1, Ordering::Relaxed);
        }
    };
    let metadata = run_passes(context, || async {
        scrub_metadata().await;
        note_pass(None);
    });
    let ids: Vec<Uuid> = directories.iter().map(|directory| directory.id()).collect();
    let logs = join_all(ids.into_iter().map(|id| async move {
        let pass = || async move {
            run_pass(context, id).await;
            note_pass(Some(id));
            confirm_logs(context, id).await;
        };
        tokio::join!(adopt_logs(context, id), run_passes(context, pass));
    }));
    tokio::join!(metadata, logs);
}

/// Scans the logs that remain when a replication factor is lowered, while the other replicas can
/// still repair them. Runs until the runtime shuts down.
pub(super) async fn scan_remaining_replicas(context: Arc<MaintenanceContext>) {
    let (context, replicas) = (&*context, &*context.replicas);
    let ids: Vec<Uuid> = replicas.directories().iter().map(|directory| directory.id()).collect();
    join_all(ids.into_iter().map(|id| async move {
        loop {
            replicas.scan_due.notified().await;
            let due = replicas.due_scans().into_iter().filter_map(|key| replicas.find(key));
            let due: Vec<_> = due.filter(|it| it.directory_id() == id).collect();
            for partition in due {
                // After an error, the next heartbeat requests the scan again.
                match scan_log(context, partition.reader(), UNTHROTTLED).await {
                    Ok(_) => replicas.note_scan(partition.key()),
                    Err(error) => log_failure(&partition, &error),
                }
            }
        }
    }))
    .await;
}

/// Gives the compacted logs of Apache Kafka or an earlier release their gap witnesses without
/// waiting for a pass, and compares their offsets. Later passes compare what is left.
async fn adopt_logs(context: &MaintenanceContext, directory: Uuid) {
    let mut scanned = OrdSet::new();
    for round in 0..ADOPTION_ROUNDS {
        sleep(Duration::from_secs(1 << round)).await;
        for (topic_id, index) in unconfirmed_logs(context, directory).await {
            if let Ok(partition) = context.replicas.hosting(&topic_id, index)
                && scanned.insert((topic_id, index))
            {
                // The next pass logs an error.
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

async fn run_passes<F: Future<Output = ()>>(context: &MaintenanceContext, pass: impl Fn() -> F) {
    let (mut since, mut longest_wait) = (Instant::now(), FIRST_PASS_DELAY);
    loop {
        let (interval, bytes_per_second) = settings(context);
        let left = interval.min(longest_wait).saturating_sub(since.elapsed());
        if bytes_per_second == 0 {
            sleep(SETTINGS_CHECK_INTERVAL).await;
        } else if !left.is_zero() {
            sleep(left.min(SETTINGS_CHECK_INTERVAL)).await;
        } else {
            (since, longest_wait) = (Instant::now(), Duration::MAX);
            pass().await;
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

async fn run_pass(context: &MaintenanceContext, directory: Uuid) {
    let partitions = partitions_in(context, directory);
    let mut keys: Vec<_> = partitions.into_iter().map(|it| (it.topic_id(), it.index())).collect();
    // A node that restarts before its passes end must not always check the same partitions.
    let first = context.clock.now().0.unsigned_abs() as usize % keys.len().max(1);
    keys.rotate_left(first);
    for (topic_id, index) in keys {
        let Ok(partition) = context.replicas.hosting(&topic_id, index) else { continue };
        if partition.reader().offsets().log_end_offset == Offset::ZERO {
            continue;
        }
        if let Err(error) = scrub_log(context, partition.reader()).await {
            log_failure(&partition, &error);
        }
    }
}

fn log_failure(partition: &Partition, error: &StorageError) {
    // An offline directory is logged once, not for each of its logs.
    if !matches!(error, StorageError::Deleted | StorageError::Offline { .. }) {
        warn!(%partition, %error, "cannot scrub the log");
    }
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
