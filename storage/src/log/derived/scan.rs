//! Reading a segment to rebuild something from it.

use std::ops::Range;
use std::sync::Arc;

use milena_protocol::record::batch::Batch;

use crate::disk::map::SegmentMap;
use crate::error::{ReadError, StorageError};
use crate::log::state::LogState;
use crate::segment::Segment;
use crate::segment::batch_check::{BatchRules, PREFIX_BYTES};

/// Bytes that are read from the disk at a time.
const WINDOW_BYTES: usize = 1 << 20;

/// Visits the batches in a range of a segment with their positions. Each must be intact.
pub(super) fn scan_batches(
    state: &LogState,
    segment: &Segment,
    range: Range<u64>,
    visit: impl FnMut(usize, &Batch<'_>),
) -> Result<(), ReadError> {
    let environment = &*state.environment;
    let Some(map) = segment.map(environment)? else { return Ok(()) };
    let scanned = scan_mapped((segment, &map), range, state.batch_rules(segment), visit);
    segment.ensure_intact(environment, &map)?;
    scanned
}

fn scan_mapped(
    (segment, map): (&Segment, &SegmentMap),
    range: Range<u64>,
    rules: BatchRules,
    mut visit: impl FnMut(usize, &Batch<'_>),
) -> Result<(), ReadError> {
    let limit = segment.limit(map).min(usize::try_from(range.end).unwrap_or(usize::MAX));
    let mut position = usize::try_from(range.start).unwrap_or(usize::MAX);
    let (mut present, mut cursor) = (position, rules.start());
    while position < limit {
        if position >= present {
            present = position.saturating_add(WINDOW_BYTES).min(limit);
            segment.read_into_memory(map, position..present)?;
        }
        let Some(batch) = segment.batch_at(map, position, limit)? else { break };
        let end = position + batch.total_bytes();
        if end > present {
            segment.read_into_memory(map, present..end)?;
            present = end;
        }
        let following = map.bytes(end..segment.limit(map).min(end + PREFIX_BYTES));
        let checked = rules.check(cursor, &batch, following.unwrap_or_default());
        cursor = checked.map_err(|_| segment.corrupt(position))?;
        visit(position, &batch);
        position = end;
    }
    Ok(())
}

/// Runs `work` while no other thread writes, renames or removes the files of a segment.
/// [`StorageError::Deleted`] if the segment has left the log.
pub(super) fn with_files_locked<T>(
    state: &LogState,
    segment: &Arc<Segment>,
    work: impl FnOnce() -> T,
) -> Result<T, StorageError> {
    let _replacing = state.segments.lock();
    let _saving = state.saving.lock();
    state.ensure_available()?;
    let is_in_log = state.segments.load().iter().any(|other| Arc::ptr_eq(other, segment));
    is_in_log.then(work).ok_or(StorageError::Deleted)
}
