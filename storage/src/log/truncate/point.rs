//! Finds where a segment is cut for a truncation to an offset.

use milena_protocol::ids::Offset;

use crate::disk::map::SegmentMap;
use crate::error::{ReadError, StorageError};
use crate::log::intact_batches::scan_segment;
use crate::log::state::LogState;
use crate::segment::Segment;

/// Returns the position and base offset of the batch that holds `end`. That batch is removed
/// entirely, and so is a damaged range that holds it.
pub(crate) fn find_truncation_point(
    log: &LogState,
    segment: &Segment,
    map: &SegmentMap,
    end: Offset,
) -> Result<(usize, Offset), StorageError> {
    let located = segment.locate(&log.environment, map, end);
    segment.ensure_intact(&log.environment, map)?;
    match located {
        Err(ReadError::Storage(error)) => Err(error),
        Ok(Some(at)) if !segment.integrity.is_doubted() => {
            Ok((at.position, at.base_offset.min(end).max(segment.base_offset)))
        }
        Ok(None) if !segment.integrity.is_doubted() => Ok((segment.limit(map), end)),
        _ => find_point_among_damage(log, segment, end),
    }
}

fn find_point_among_damage(
    log: &LogState,
    segment: &Segment,
    end: Offset,
) -> Result<(usize, Offset), StorageError> {
    let bounds = (segment.size(), log.batch_rules(segment).offsets.end);
    let (mut position, mut offset) = (0, segment.base_offset);
    let scanned = scan_segment(&log.environment, segment, bounds, &mut |at, batch| {
        if batch.next_offset() <= end {
            (position, offset) = (at + batch.total_bytes() as u64, batch.next_offset());
        }
    })?;
    // Damage below the offset stays, to be repaired.
    let mut ranges = scanned.damage.iter();
    let kept = ranges.find(|it| it.bytes.start == position && it.offsets.end <= end);
    let (position, offset) = kept.map_or((position, offset), |it| (it.bytes.end, it.offsets.end));
    Ok((position as usize, offset))
}

/// Lowers a truncation offset that lies in a hole at the end of a segment to the start of the
/// hole. Appends would otherwise turn the hole into a gap between batches, which is valid.
pub(super) fn end_before_hole(log: &LogState, segment: &Segment, end: Offset) -> Offset {
    let next = log.batch_rules(segment).offsets.end;
    match segment.end_of_batches(&log.environment) {
        Ok(last) if (segment.base_offset..end).contains(&last) => {
            if log.is_hole(segment, &(last..next)) { last } else { end }
        }
        _ => end,
    }
}

/// Lowers a truncation offset to the end of the batches before `position`, except within what
/// this replica has compacted. The gap may come from a raised base offset in the first removed
/// batch, and a follower that kept it would never fetch the records that belong there. Returns
/// the end of those batches, and the offset.
pub(super) fn end_before_gap(
    log: &LogState,
    segment: &Segment,
    map: &SegmentMap,
    position: usize,
    end: Offset,
) -> (Offset, Offset) {
    let mut kept_end = segment.base_offset;
    let visited = segment.visit(map, 0..position, |_, batch| {
        kept_end = batch.next_offset();
        true
    });
    let floor = log.first_dirty_offset().unwrap_or(Offset::ZERO).max(log.log_start());
    if visited.is_err() || segment.integrity.is_doubted() {
        return (end, end);
    }
    (kept_end.min(end), kept_end.max(floor).min(end))
}
