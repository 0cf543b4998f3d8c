//! Repairs the leader epochs of the records that have left a leader's disk.
//!
//! `leader-epoch-checkpoint` has no checksum, and recovery cannot compare these entries with their
//! batches. The manifest has them too, with a checksum.

use milena_cluster::tier::{EpochStart, LocalLog, Manifest, Reconciliation, reconcile};
use milena_protocol::ids::LeaderEpoch;
use milena_protocol::record::run::Batches;
use milena_storage::{EpochEntry, LogOffsets, LogReader, ReadLimit};

use super::error::TieringError;
use super::remote_log::RemoteLog;

const READ_BYTES: usize = 1 << 20;

/// Replaces epochs that are impossible or contradict the manifest below the local start, if the
/// batches on the disk continue the manifest. Any other log has really diverged. Blocks.
pub(super) fn repair(
    log: &RemoteLog,
    manifest: &Manifest,
    leading: LeaderEpoch,
) -> Result<(), TieringError> {
    let is_suspect = log.with_local_log(|local| {
        let is_below_disk =
            |found| matches!(found, Reconciliation::Diverged(at) if at < local.local_start);
        local.epochs.last().is_some_and(|last| last.epoch > leading)
            || is_below_disk(reconcile(manifest, local))
    });
    if !is_suspect {
        return Ok(());
    }
    let (partition, offsets) = (&log.partition, log.partition.reader().offsets());
    let Some(epochs) = rebuild(partition.reader(), offsets, manifest)? else { return Ok(()) };
    let repaired = LocalLog {
        log_start: offsets.log_start_offset,
        local_start: offsets.local_start_offset,
        end_offset: offsets.log_end_offset,
        epochs: &epochs,
    };
    if epochs.last().is_some_and(|last| last.epoch > leading)
        || matches!(reconcile(manifest, &repaired), Reconciliation::Diverged(_))
    {
        return Ok(());
    }
    // This leader may have appended records meanwhile.
    let own = EpochStart { epoch: leading, start_offset: offsets.log_end_offset };
    let convert = |EpochStart { epoch, start_offset }| EpochEntry { epoch, start_offset };
    let own = (!partition.is_mirror()).then_some(own);
    let entries: Vec<EpochEntry> = epochs.into_iter().chain(own).map(convert).collect();
    // A later epoch is no damage if the partition has entered it meanwhile.
    if partition.tier_cuts().replace_epochs(leading, &entries) {
        warn!(%partition, "replaced damaged leader epochs with those in the bucket");
    }
    Ok(())
}

/// The manifest's epochs below the disk, and then those of the batches; `None` if they decrease.
fn rebuild(
    reader: &LogReader,
    offsets: LogOffsets,
    manifest: &Manifest,
) -> Result<Option<Vec<EpochStart>>, TieringError> {
    let (mut epochs, mut next) = (manifest.epochs.clone(), offsets.local_start_offset);
    epochs.retain(|entry| entry.start_offset < next);
    while next < offsets.log_end_offset {
        let from = next;
        let slice =
            reader.read_blocking(from, ReadLimit::new(offsets.log_end_offset, READ_BYTES))?;
        for batch in Batches::new(&slice.records) {
            let (epoch, latest) = (batch.leader_epoch(), epochs.last().map(|it| it.epoch));
            if Some(epoch) < latest {
                return Ok(None);
            }
            if Some(epoch) > latest {
                epochs.push(EpochStart { epoch, start_offset: next });
            }
            next = batch.next_offset();
        }
        slice.ensure_intact()?;
        if next <= from {
            break;
        }
    }
    Ok(Some(epochs))
}
