//! Finds the gaps that a follower copies from a leader that has compacted its log.

use milena_protocol::ids::Offset;

use super::rules::RepairRules;
use crate::error::StorageError;
use crate::log::state::LogState;
use crate::segment::Segment;

/// Whether a tombstone or marker from `from` on may have been removed before this replica copied
/// the log. Reads the header of every batch from there on.
pub(super) fn may_lack_tombstones<R: RepairRules>(
    state: &LogState,
    from: Offset,
) -> Result<bool, StorageError> {
    let (log_end, segments) = (state.log_end(), state.segments.load_full());
    let (mut has_sealed_gap, mut has_active_gap, mut has_damage) = (false, false, false);
    for (index, segment) in segments.iter().enumerate() {
        has_damage |= segment.integrity.damage.lock().iter().any(|it| it.offsets.end > from);
        match segments.get(index + 1).map(|next| next.base_offset) {
            Some(end) if has_sealed_gap || end <= from => {}
            Some(end) => has_sealed_gap = has_gap(state, segment, from, end)?,
            None => has_active_gap = has_gap(state, segment, from, log_end)?,
        }
    }
    Ok(R::may_lack_tombstones(has_sealed_gap, has_active_gap, has_damage))
}

/// Whether a segment whose offsets end at `end` lacks records at or after `from`, outside known
/// damage.
pub(super) fn has_gap(
    state: &LogState,
    segment: &Segment,
    from: Offset,
    end: Offset,
) -> Result<bool, StorageError> {
    let damage = segment.integrity.damage.lock().clone();
    let is_gap = |start: Offset, end: Offset| {
        let start = start.max(from);
        start < end && !damage.iter().any(|it| it.offsets.start <= start && end <= it.offsets.end)
    };
    let (mut next, mut has_gap) = (segment.base_offset, false);
    if let Some(map) = segment.map(&state.environment)? {
        let mut position = 0;
        let ends = damage.iter().map(|it| (it.bytes.start as usize, it.bytes.end as usize));
        for (end, resume) in ends.chain([(segment.limit(&map), 0)]) {
            let visited = segment.visit(&map, position..end, |_, batch| {
                let (base, end) = (batch.base_offset(), batch.next_offset());
                let is_thinned = i64::from(batch.record_count()) != end.0.wrapping_sub(base.0);
                has_gap |= is_gap(next, base) || end > from && is_thinned;
                next = end;
                !has_gap
            });
            // Damage that is not known yet may hide a gap.
            has_gap |= visited.is_err();
            position = resume;
        }
    }
    Ok(has_gap || is_gap(next, end))
}

/// Whether the log is still being copied from one leader. What it has yet to get may lack the
/// tombstones for records of any other replica.
pub(super) fn is_being_copied(state: &LogState) -> bool {
    state.copy_source().is_some_and(|copy| {
        copy.node.is_some() && copy.end_offset.is_none_or(|end| end > state.log_end())
    })
}
