//! Reads all logs of a node at a limited rate, so that damage is found while other replicas still
//! have a copy. `log_repair` repairs what it finds in partitions. Damaged metadata is replaced by a
//! new snapshot of the metadata in memory.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use milena_admin::health::DamageReport;
use milena_cluster::configs::broker_keys;
use milena_cluster::metadata::snapshot;
use milena_protocol::ids::{Offset, PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;
use milena_storage::{DamagedRange, LogReader, SegmentScrub, StorageError, verify_snapshot};
use tokio::time::{Instant, sleep};

use crate::broker::Broker;
use crate::controller::metadata_log;
use crate::system::blocking;

const LOGGER: &str = "milena_broker::background::scrubber";

/// The delay between startup and the first pass, unless the interval is shorter.
const FIRST_PASS_DELAY: Duration = Duration::from_secs(30);
/// How often a waiting scrubber checks for changed settings.
const SETTINGS_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The minimum cost of a step, so that many small files are throttled too.
const MIN_STEP_BYTES: u64 = 128 << 10;
/// How many times a pass tries to replace damaged metadata, and the pause after each attempt.
const METADATA_ATTEMPTS: usize = 10;
const METADATA_PAUSE: Duration = Duration::from_secs(1);

/// Starts a pass every `milena.log.scrub.interval.ms`, until the runtime shuts down.
pub async fn scrub_logs(broker: Arc<Broker>) {
    #[cfg(feature = "simulation")]
    if turmoil::in_simulation() {
        return;
    }
    let (mut since, mut longest_wait) = (Instant::now(), FIRST_PASS_DELAY);
    loop {
        let (interval, bytes_per_second) = settings(&broker);
        let left = interval.min(longest_wait).saturating_sub(since.elapsed());
        if bytes_per_second == 0 {
            sleep(SETTINGS_CHECK_INTERVAL).await;
        } else if !left.is_zero() {
            sleep(left.min(SETTINGS_CHECK_INTERVAL)).await;
        } else {
            (since, longest_wait) = (Instant::now(), Duration::MAX);
            run_pass(&broker).await;
        }
    }
}

/// Returns the scrub interval and the rate in bytes per second.
fn settings(broker: &Broker) -> (Duration, u64) {
    let image = broker.metadata.image();
    let resolver = broker.resolver(&image);
    let rate = resolver.broker(broker_keys::MILENA_LOG_SCRUB_BYTES_PER_SECOND);
    (resolver.broker(broker_keys::MILENA_LOG_SCRUB_INTERVAL_MS), rate)
}

async fn run_pass(broker: &Broker) {
    scrub_metadata(broker).await;
    let partitions = broker.replicas.all();
    let mut keys: Vec<_> = partitions.into_iter().map(|it| (it.topic_id(), it.index())).collect();
    // A node that restarts before its passes end must not always check the same partitions.
    let first = broker.clock.now().0.unsigned_abs() as usize % keys.len().max(1);
    keys.rotate_left(first);
    for (topic_id, index) in keys {
        let Ok(partition) = broker.replicas.hosting(&topic_id, index) else { continue };
        if partition.reader().offsets().log_end_offset == Offset::ZERO {
            continue;
        }
        match scrub_log(broker, partition.reader()).await {
            // An offline directory is logged once, not for each of its logs.
            Ok(_) | Err(StorageError::Deleted | StorageError::Offline { .. }) => {}
            Err(error) => tracing::warn!(
                target: LOGGER, %partition, %error, "cannot scrub the log"
            ),
        }
    }
    if settings(broker).1 > 0 {
        broker.metrics.observed.damage.scrub_passes.fetch_add(1, Ordering::Relaxed);
    }
}

/// Scans the segments that a log has now, and returns their damage.
async fn scrub_log(broker: &Broker, log: &LogReader) -> Result<Vec<DamagedRange>, StorageError> {
    let (mut from, end) = (Offset::ZERO, log.offsets().log_end_offset);
    let (mut damage, mut current) = (Vec::new(), None::<SegmentScrub>);
    while from < end && settings(broker).1 > 0 {
        let (log, scrub) = (log.clone(), current.take());
        let step = blocking::spawn(move || {
            let scrub = scrub.map_or_else(|| SegmentScrub::begin(&log, from), |it| Ok(Some(it)));
            let Some(mut scrub) = scrub? else { return Ok((0, ScrubStep::Finished(end, vec![]))) };
            let bytes = scrub.step()?;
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
        throttle(broker, bytes).await;
    }
    Ok(damage)
}

enum ScrubStep {
    Paused(Box<SegmentScrub>),
    /// The offset at which to look for the next segment, and the damage in this one.
    Finished(Offset, Vec<DamagedRange>),
}

async fn throttle(broker: &Broker, bytes: u64) {
    broker.metrics.observed.damage.scrubbed_bytes.fetch_add(bytes, Ordering::Relaxed);
    let bytes_per_second = settings(broker).1;
    if bytes > 0 && bytes_per_second > 0 {
        let seconds = bytes.max(MIN_STEP_BYTES) as f64 / bytes_per_second as f64;
        sleep(Duration::from_secs_f64(seconds).min(SETTINGS_CHECK_INTERVAL)).await;
    }
}

/// Verifies the metadata log and its snapshots, and requests their replacement if they are damaged.
async fn scrub_metadata(broker: &Broker) {
    let Some(log) = broker.controller.metadata_log() else { return };
    let (board, key) = (
        &broker.metrics.observed.damage,
        TopicIdPartition::new(Uuid::METADATA_TOPIC, PartitionIndex(0)),
    );
    for attempt in 0..METADATA_ATTEMPTS {
        let mut damage = scrub_log(broker, log).await.unwrap_or_default();
        damage.retain(|range| range.offsets.end > log.offsets().log_start_offset);
        let directory = broker.config.metadata_log_dir.join(metadata_log::DIRECTORY);
        match blocking::spawn(move || verify_snapshots(&directory)).await {
            Ok(Ok((bytes, mut found))) => {
                damage.append(&mut found);
                throttle(broker, bytes).await;
            }
            Ok(Err(error)) => tracing::warn!(
                target: LOGGER, %error, "cannot scrub the metadata snapshots"
            ),
            Err(_) => return,
        }
        let report = |range: &DamagedRange| DamageReport {
            topic: metadata_log::TOPIC.to_owned(),
            start_offset: range.offsets.start.0,
            end_offset: range.offsets.end.0,
            cause: range.kind.to_string(),
            ..DamageReport::default()
        };
        if damage.is_empty() && !board.reports_of(key).is_empty() {
            board.repairs.fetch_add(1, Ordering::Relaxed);
            tracing::warn!(target: LOGGER, "a new snapshot has replaced the damaged metadata");
        }
        board.publish(key, damage.iter().map(report).collect());
        let Some(DamagedRange { path, bytes, kind, .. }) = damage.first() else { return };
        if attempt == 0 {
            let (path, position) = (path.display(), bytes.start);
            tracing::error!(
                target: LOGGER, %path, position, cause = %kind, "metadata is damaged on this disk"
            );
        }
        broker.controller.replace_damaged_metadata();
        sleep(METADATA_PAUSE).await;
    }
}

/// Verifies the snapshots in a directory and returns their size and damaged ranges. The ranges have
/// no offsets.
fn verify_snapshots(directory: &Path) -> io::Result<(u64, Vec<DamagedRange>)> {
    let (mut bytes, mut damage) = (0, Vec::new());
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_name().to_str().and_then(snapshot::parse_file_name).is_none() {
            continue;
        }
        bytes += entry.metadata().map_or(0, |file| file.len());
        match verify_snapshot(&entry.path()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            found => damage.append(&mut found?),
        }
    }
    Ok((bytes, damage))
}
