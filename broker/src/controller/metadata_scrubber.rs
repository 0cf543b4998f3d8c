//! Scrubs the metadata log and its snapshots. Damaged metadata is replaced by a new snapshot of the
//! metadata in memory.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use milena_cluster::metadata::snapshot;
use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;
use milena_replication::replicas::maintenance::MaintenanceContext;
use milena_replication::replicas::maintenance::scrubber::{scrub_log, throttle};
use milena_reports::health::DamageReport;
use milena_runtime::jobs::{Failure, JobError};
use milena_runtime::system::blocking;
use milena_storage::{DamagedRange, verify_snapshot};
use tokio::time::sleep;

use super::handle::ControllerHandle;
use super::metadata_log;

/// How many times a pass tries to replace damaged metadata, and the pause after each attempt.
const METADATA_ATTEMPTS: usize = 10;
const METADATA_PAUSE: Duration = Duration::from_secs(1);

/// Verifies the metadata log and its snapshots, and requests their replacement if they are damaged.
pub async fn scrub_metadata(
    context: Arc<MaintenanceContext>,
    controller: ControllerHandle,
) -> Result<(), JobError> {
    let Some(log) = controller.metadata_log() else { return Ok(()) };
    let (board, key) = (
        &context.metrics.observed.damage,
        TopicIdPartition::new(Uuid::METADATA_TOPIC, PartitionIndex(0)),
    );
    let mut failure = None;
    for attempt in 0..METADATA_ATTEMPTS {
        let scrubbed = scrub_log(&context, log).await;
        failure = scrubbed.as_ref().err().map(|error| format!("the metadata log: {error}"));
        let mut damage = scrubbed.unwrap_or_default();
        damage.retain(|range| range.offsets.end > log.offsets().log_start_offset);
        let directory = context.config.metadata_location.join(metadata_log::DIRECTORY);
        match blocking::spawn(move || verify_snapshots(&directory)).await? {
            Ok((bytes, mut found)) => {
                damage.append(&mut found);
                throttle(&context, bytes).await;
            }
            Err(error) => failure = Some(format!("the metadata snapshots: {error}")),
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
            warn!("a new snapshot has replaced the damaged metadata");
        }
        board.publish(key, damage.iter().map(report).collect());
        let Some(DamagedRange { path, bytes, kind, .. }) = damage.first() else { break };
        if attempt == 0 {
            let (path, position) = (path.display(), bytes.start);
            error!(%path, position, cause = %kind, "metadata is damaged on this disk");
        }
        controller.replace_damaged_metadata();
        sleep(METADATA_PAUSE).await;
    }
    failure.map_or(Ok(()), |cause| Err(Failure::new(&cause).into()))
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
