//! Finds the gaps that a follower copies from a leader that has compacted its log.

use milena_protocol::ids::Offset;

use crate::error::StorageError;
use crate::log::state::LogState;

/// Whether the sealed segments lack records at or after `from`, outside known damage. Reads the
/// header of every batch from there on.
pub(super) fn has_gap_from(state: &LogState, from: Offset) -> Result<bool, StorageError> {
    let segments = state.segments.load_full();
    for (segment, following) in segments.iter().zip(segments.iter().skip(1)) {
        if following.base_offset <= from {
            continue;
        }
        let damage = segment.integrity.damage.lock().clone();
        let is_gap = |start: Offset, end: Offset| {
            let start = start.max(from);
            start < end
                && !damage.iter().any(|it| it.offsets.start <= start && end <= it.offsets.end)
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
        if has_gap || is_gap(next, following.base_offset) {
            return Ok(true);
        }
    }
    Ok(false)
}
