//! Records what a recovered log has lost, before the evidence of that is replaced.

use super::verdict::completeness::{EndEvidence, EndVerdict, ReachedFile};
use super::verdict::extent::LogExtent;
use super::verdict::recorded::RecordedOffsets;
use crate::environment::checkpoint_store::LogCheckpoints;
use crate::error::StorageError;
use crate::health::is_exhaustion;
use crate::log::evidence::{IncompleteLog, ReachedOffset};
use crate::log::state::LogState;
use crate::log::writer::Log;
use crate::marks::StoredMarks;

/// Compares a log with the checkpoints, marks and files that its previous owner has left.
pub(super) fn assess(
    log: &mut Log,
    checkpoints: &LogCheckpoints,
    marks: StoredMarks,
    extent: LogExtent,
) -> Result<(), StorageError> {
    if log.state.evidence.has_loss_report {
        log.register_loss_report();
    }
    if log.state.evidence.has_reserved_offsets {
        log.load_reserved_offsets()?;
    }
    let recorded = RecordedOffsets::new(log.state.topic_id, checkpoints, marks);
    let evidence = gather(&log.state, recorded, extent)?;
    apply(log, evidence.decide())?;
    log.load_leader_acks()?;
    log.state.replace_stored_marks(marks)
}

fn gather(
    state: &LogState,
    recorded: RecordedOffsets,
    extent: LogExtent,
) -> Result<EndEvidence, StorageError> {
    let (disk, directory, files) = (&*state.environment.disk, &*state.directory, state.evidence);
    let mut evidence =
        EndEvidence { recorded, extent, files, reached: ReachedFile::Absent, marked: None };
    if evidence.needs_reached_offset() {
        evidence.reached = match ReachedOffset::read(disk, directory) {
            Ok(Some((reached, _))) => ReachedFile::Valid(reached),
            Ok(None) => ReachedFile::Absent,
            Err(file) if is_exhaustion(&file.cause) => {
                return state.environment.check_io("read a log's end", Err(file.cause));
            }
            Err(_) => ReachedFile::Damaged,
        };
    }
    if evidence.is_incomplete() {
        let mark = IncompleteLog::read(disk, directory);
        evidence.marked = state.environment.check_io("read a log's mark", mark)?;
    }
    Ok(evidence)
}

fn apply(log: &mut Log, verdict: EndVerdict) -> Result<(), StorageError> {
    log.incomplete = verdict.incomplete;
    let (state, end) = (&log.state, log.state.log_end());
    if verdict.doubt.is_some() {
        // Write the mark first, because it replaces the checkpoints that are lowered next.
        log.persist_incomplete_mark()?;
        // The journal of the previous process may have entries beyond the log's end.
        state.environment.settle(&state.key())?;
        state.update_checkpoints(|marks| marks.lower_to(end));
    }
    if verdict.outdates_checkpoints {
        state.environment.checkpoints.mark_outdated();
    }
    if verdict.records_start {
        state.checkpoint_log_start();
    }
    if verdict.records_end {
        state.note_reached_offset(ReachedOffset::Exactly(end));
    }
    Ok(())
}
