//! Handles a metadata log that has lost records.

use std::path::Path;

use milena_protocol::ids::{Offset, PartitionIndex, Timestamp, Uuid};
use milena_storage::{
    DamagedRange, IncompleteLog, Log, LogDirectory, LogRepair, RepairError, StorageError,
    inspect_damage,
};

use super::error::FatalError;
use super::known_voters::KnownVoters;
use super::metadata_log;

/// Whether other voters may have the records that are damaged here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OtherCopies {
    Possible,
    None,
}

/// Whether a node has kept metadata in this directory before.
pub(super) fn has_had_metadata(directory: &LogDirectory, voters: &KnownVoters) -> bool {
    directory.may_have_registered() || !voters.ids().is_empty() || voters.is_damaged()
}

/// Replaces a missing log, so that it opens as an incomplete one.
pub(super) fn replace_missing_log(directory: &LogDirectory) -> Result<(), FatalError> {
    directory
        .replace_missing_log(metadata_log::TOPIC, Uuid::METADATA_TOPIC, PartitionIndex(0))
        .map_err(|error| FatalError(error.to_string()))
}

/// Truncates the records that cannot be replayed on the snapshot ending at `snapshot_end` because
/// earlier segments are missing. The other voters have these records.
pub(super) fn truncate_at_gap(
    log: &mut Log,
    snapshot_end: Offset,
    now: Timestamp,
) -> Result<(), StorageError> {
    let gap = log.incomplete().and_then(|incomplete| incomplete.gap);
    if log.log_start_offset() > snapshot_end {
        log.mark_incomplete()?;
        log.quarantine_from(snapshot_end, now)?;
        log.truncate_fully_and_start_at(snapshot_end, now)?;
    } else if let Some(gap) = gap.filter(|gap| *gap >= snapshot_end) {
        // The intact batches after damage may be the only ones left.
        if inspect_damage(&log.reader(), now)?.iter().any(|it| it.offsets.contains(&gap)) {
            return Ok(());
        }
        log.quarantine_from(gap, now)?;
        log.truncate_to(gap, now)?;
    }
    Ok(())
}

/// Repairs the known damage that needs no other voter: wrong headers, records that the snapshot
/// ending at `snapshot_end` has and, without other copies, flipped bits. Returns the first damage
/// that remains.
pub(super) fn repair_locally(
    log: &Log,
    snapshot_end: Offset,
    copies: OtherCopies,
    now: Timestamp,
) -> Result<Option<DamagedRange>, RepairError> {
    let reader = log.reader();
    loop {
        let Some(damage) = inspect_damage(&reader, now)?.into_iter().next() else {
            return Ok(None);
        };
        let mut repair = match LogRepair::begin(&reader, &damage) {
            Err(RepairError::Disturbed) => continue,
            begun => begun?,
        };
        if !repair.restore_headers()? && damage.offsets.end <= snapshot_end {
            repair.skip(&damage.offsets)?;
        }
        if !repair.can_commit() {
            drop(repair);
            if copies == OtherCopies::None && correct_flipped_bits(log, &damage)? {
                continue;
            }
            return Ok(Some(damage));
        }
        repair.commit()?;
        let (path, cause) = (damage.path.display(), damage.kind);
        warn!(%path, %cause, "repaired the metadata log");
    }
}

/// Returns whether that has repaired any of the damage.
pub(super) fn correct_flipped_bits(log: &Log, damage: &DamagedRange) -> Result<bool, RepairError> {
    let mut repair = LogRepair::begin(&log.reader(), damage)?;
    repair.correct_flipped_bits()?;
    if !repair.can_commit() {
        return Ok(false);
    }
    let (path, start_offset) = (damage.path.display(), repair.commit()?.start.0);
    warn!(%path, start_offset, "corrected a flipped bit in the metadata log");
    Ok(true)
}

/// Truncates the log at damage that ends after the snapshot, as [`truncate_at_gap`] does.
pub(super) fn truncate_at_damage(
    log: &mut Log,
    (damage, snapshot_end): (&DamagedRange, Offset),
    now: Timestamp,
) -> Result<(), StorageError> {
    let (path, cause, start) = (damage.path.display(), damage.kind, damage.offsets.start);
    error!(
        %path, %cause, start_offset = start.0,
        "the metadata log is damaged; its records from there on are quarantined"
    );
    log.expect_current_end()?;
    log.quarantine_from(start.max(snapshot_end), now)?;
    match start < snapshot_end {
        true => log.truncate_fully_and_start_at(snapshot_end, now),
        false => log.truncate_to(start, now),
    }
}

/// The error of a voter whose log has intact records after damage of which there is no copy.
pub(super) fn explain_damage(
    data_directory: &Path,
    damage: &DamagedRange,
    has_other_voters: bool,
) -> FatalError {
    let (start, last) = (damage.offsets.start, damage.offsets.end.plus(-1));
    let which_node = match has_other_voters {
        true => {
            ". Stop all nodes first, and run it on only one: that for which `--dry-run` shows the \
             highest epoch and offset"
        }
        false => "",
    };
    FatalError(format!(
        "{}: metadata offsets {start} to {last} are damaged ({}), and no other voter has them. \
         Restore the file from a backup, or give up all metadata from offset {start} on with \
         `milena quorum recover --log-dir {}`{which_node}",
        damage.path.display(),
        damage.kind,
        data_directory.display(),
    ))
}

pub(super) fn log_incomplete(log: &Log, cause: IncompleteLog) {
    warn!(
        path = %log.path().display(),
        end_offset = log.log_end_offset().0,
        %cause,
        "the metadata log may be incomplete: this node cannot vote until it has caught up with a \
         leader or all voters are running. If the others are permanently lost, use `milena quorum \
         recover`"
    );
}

/// Clears the incomplete mark of a log that has caught up, or that leads with the records up to
/// `led_from` because no voter had more.
pub(super) fn complete(log: &mut Log, led_from: Option<Offset>) -> Result<(), StorageError> {
    let expected_end = log.incomplete().and_then(|incomplete| incomplete.expected_end);
    if let (Some(from), Some(end)) = (led_from, expected_end)
        && from < end
    {
        let loss = format!("offsets {from} to {} are lost, and any later ones", end.plus(-1));
        error!(
            partition = metadata_log::DIRECTORY,
            report = %log.loss_report_path().display(),
            "{loss}: no voter has them. Restore the data directory from a backup, or recreate the \
             lost topics and settings and delete the report"
        );
        log.report_loss(&format!("{loss}: no voter had them"))?;
    }
    log.mark_complete()
}
