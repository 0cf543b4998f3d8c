//! Repairs a log from other logs in the order in which the broker does.

use std::sync::Arc;

use bytes::Bytes;
use milena_protocol::ids::Offset;
use milena_storage::{
    DamagedRange, LogMerge, LogReader, LogRepair, ReadLimit, RepairError, RepairRules,
    inspect_damage,
};

use crate::support::NOW;

/// Repairs until no damage is left, or returns why no range can be repaired. Without `merges`, a
/// rebuild takes all from one source, as it does after a merge has failed.
pub fn repair<R: RepairRules>(
    log: &LogReader,
    sources: &[Arc<LogReader>],
    merges: bool,
) -> Result<(), RepairError> {
    for _ in 0..100 {
        let mut failure = None;
        for range in inspect_damage(log, NOW)? {
            match repair_range::<R>(log, &range, sources, merges) {
                Err(error @ RepairError::Rejected(_)) => failure = Some(Err(error)),
                Ok(()) | Err(RepairError::Disturbed) => {
                    failure = Some(Ok(()));
                    break;
                }
                failed => return failed,
            }
        }
        let Some(progress) = failure else { return Ok(()) };
        progress?;
    }
    panic!("the repair does not end");
}

/// Makes one attempt at one range.
pub fn repair_range<R: RepairRules>(
    log: &LogReader,
    range: &DamagedRange,
    sources: &[Arc<LogReader>],
    merges: bool,
) -> Result<(), RepairError> {
    let mut repair = LogRepair::begin(log, range)?.with_rules::<R>();
    repair.restore_headers()?;
    let (mut failure, mut differing) = (RepairError::Rejected("no other replica"), Vec::new());
    for source in sources {
        match copy(source, &mut repair) {
            Err(RepairError::CompactedDifferently) => differing.push(source),
            Err(error @ RepairError::Rejected(_)) => failure = error,
            copied => copied?,
        }
        if repair.can_commit() {
            break;
        }
    }
    if repair.can_commit() {
        return repair.commit().map(drop);
    }
    let needs_rebuild = repair.is_partial() || !differing.is_empty();
    drop(repair);
    if merges && needs_rebuild {
        match merge::<R>(log, sources) {
            Err(error @ RepairError::Rejected(_)) => failure = error,
            merged => return merged,
        }
    }
    for source in differing {
        let mut rebuild = LogRepair::<R>::rebuild_with_rules(log)?;
        match copy(source, &mut rebuild) {
            Err(RepairError::Rejected(_)) if merges => {}
            Err(error @ RepairError::Rejected(_)) => failure = error,
            copied => return copied.and_then(|()| rebuild.commit().map(drop)),
        }
    }
    Err(failure)
}

fn merge<R: RepairRules>(log: &LogReader, sources: &[Arc<LogReader>]) -> Result<(), RepairError> {
    let mut merge = LogMerge::<R>::begin_with_rules(log, sources.len())?;
    while let Some((index, offset)) = merge.next_fetch()? {
        merge.accept(index, &fetch(&sources[index], offset).unwrap_or_default());
    }
    merge.commit().map(drop)
}

fn copy<R: RepairRules>(source: &LogReader, repair: &mut LogRepair<R>) -> Result<(), RepairError> {
    while let Some(offset) = repair.next_offset().filter(|_| !repair.is_segment_full()) {
        repair.accept(&fetch(source, offset).ok_or(RepairError::Rejected("unreadable"))?)?;
    }
    Ok(())
}

fn fetch(source: &LogReader, offset: Offset) -> Option<Bytes> {
    let limit = ReadLimit::for_repair(source.offsets().log_end_offset, 400);
    source.read(offset, limit).ok().map(|slice| slice.records)
}
