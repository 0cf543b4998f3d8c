//! Handles a metadata log that has lost records.

use milena_protocol::ids::{Offset, PartitionIndex, Timestamp, Uuid};
use milena_protocol::record::run::Batches;
use milena_storage::{IncompleteLog, Log, LogDirectory, ReadError, ReadLimit, StorageError};

use super::error::FatalError;
use super::known_voters::KnownVoters;
use super::metadata_log;

const LOGGER: &str = "milena_broker::drivers::controller::lost_metadata";

/// Whether a node has kept metadata in this directory before.
pub(super) fn has_had_metadata(directory: &LogDirectory, voters: &KnownVoters) -> bool {
    let was_registered = directory.previous_witness().is_some_and(|it| it.broker_epoch.0 >= 0);
    was_registered || !voters.ids().is_empty()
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
        log.quarantine_from(gap, now)?;
        log.truncate_to(gap, now)?;
    }
    Ok(())
}

/// Truncates the log before the first damaged batch after the snapshot, as [`truncate_at_gap`]
/// does. Returns whether there was one.
pub(super) fn truncate_at_damage(
    log: &mut Log,
    snapshot_end: Offset,
    now: Timestamp,
) -> Result<bool, StorageError> {
    let (mut next, mut last_intact) = (snapshot_end, None);
    let error = loop {
        let read = match log.reader().read(next, ReadLimit::new(log.log_end_offset(), 0)) {
            Ok(read) => read,
            Err(error @ ReadError::Corrupt { .. }) => break error,
            Err(_) => return Ok(false),
        };
        let Some(batch) = Batches::new(&read.records).next() else { return Ok(false) };
        (next, last_intact) = (batch.next_offset(), Some(batch.base_offset()));
    };
    let path = log.path().display().to_string();
    tracing::error!(
        target: LOGGER, path, %error, "the metadata log is damaged; fetching the damaged part again"
    );
    log.mark_incomplete()?;
    // The last intact batch is removed too: truncation must read the header at the cut.
    log.quarantine_from(last_intact.unwrap_or(snapshot_end), now)?;
    match last_intact {
        Some(offset) => log.truncate_to(offset, now)?,
        None => log.truncate_fully_and_start_at(snapshot_end, now)?,
    }
    Ok(true)
}

/// Logs how the node handles an incomplete metadata log.
pub(super) fn log_incomplete(log: &Log, cause: IncompleteLog) {
    tracing::warn!(
        target: LOGGER,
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
        tracing::error!(
            target: LOGGER,
            partition = metadata_log::DIRECTORY,
            report = %log.loss_report_path().display(),
            "{loss}: no voter has them. Restore the data directory from a backup, or recreate the \
             lost topics and settings and delete the report"
        );
        log.report_loss(&format!("{loss}: no voter had them"))?;
    }
    log.mark_complete()
}
