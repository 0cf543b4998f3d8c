//! Visits the batches of a segment from a position on, checking each one first. Reads a window at a
//! time, so that disk reads are sequential and an unreadable page is an error rather than a fault.

use milena_protocol::ids::Offset;
use milena_protocol::record::batch::Batch;

use super::budget::CompactionBudget;
use crate::disk::map::SegmentMap;
use crate::error::CompactError;
use crate::log::state::LogState;
use crate::segment::Segment;
use crate::segment::batch_check::{BatchRules, PREFIX_BYTES};

/// Throttles the IO of a pass and checks after each step whether to continue.
pub(super) struct IoPacer<'p> {
    /// Receives the number of bytes transferred, may sleep, and returns whether to continue.
    pub(super) pace: &'p mut dyn FnMut(u64) -> bool,
    pub(super) step_bytes: usize,
    pub(super) read_bytes: u64,
}

impl<'p> IoPacer<'p> {
    pub(super) fn new(budget: &CompactionBudget, pace: &'p mut dyn FnMut(u64) -> bool) -> Self {
        Self { pace, step_bytes: budget.step_bytes(), read_bytes: 0 }
    }

    pub(super) fn record_transfer(&mut self, bytes: usize) -> Result<(), CompactError> {
        if (self.pace)(bytes as u64) { Ok(()) } else { Err(CompactError::Stopped) }
    }
}

/// A batch and its position.
#[derive(Clone, Copy, Debug)]
pub(super) struct VisitedBatch<'b> {
    pub(super) batch: Batch<'b>,
    pub(super) place: SegmentPosition,
}

/// A byte position in a segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct SegmentPosition {
    pub(super) segment: Offset,
    pub(super) position: usize,
}

impl SegmentPosition {
    /// Returns the error for damage at this position.
    pub(super) fn damaged(self) -> CompactError {
        CompactError::Damaged { segment: self.segment, position: self.position as u64 }
    }
}

/// Visits the batches of a segment from a position on, until one is invalid or the visitor stops.
pub(super) fn visit_segment_batches(
    state: &LogState,
    segment: &Segment,
    from: usize,
    reins: &mut IoPacer<'_>,
    visit: impl FnMut(VisitedBatch<'_>, &mut IoPacer<'_>) -> Result<bool, CompactError>,
) -> Result<(), CompactError> {
    let environment = &state.environment;
    let Some(map) = segment.map(environment)? else { return Ok(()) };
    let visited = visit_mapped_batches(state, segment, &map, from, reins, visit);
    // After a fault the visitor may have copied zeros from a batch that it saw verified.
    segment.ensure_intact(environment, &map)?;
    visited
}

fn visit_mapped_batches(
    state: &LogState,
    segment: &Segment,
    map: &SegmentMap,
    from: usize,
    reins: &mut IoPacer<'_>,
    mut visit: impl FnMut(VisitedBatch<'_>, &mut IoPacer<'_>) -> Result<bool, CompactError>,
) -> Result<(), CompactError> {
    let limit = segment.limit(map);
    let (mut position, mut present) = (from, from);
    // Retention may have taken the segment out of the log, so the next one is no bound.
    let offsets = segment.base_offset..Offset(i64::MAX);
    let rules = BatchRules { offsets, epochs: state.epochs.read().clone() };
    let witnesses = segment.gap_witnesses(&state.environment)?;
    let mut cursor = rules.start();
    while position < limit {
        let place = SegmentPosition { segment: segment.base_offset, position };
        let damage = || place.damaged();
        if position >= present {
            let end = position.saturating_add(reins.step_bytes).min(limit);
            segment.read_into_memory(map, position..end)?;
            present = end;
            reins.read_bytes += (end - position) as u64;
            reins.record_transfer(end - position)?;
        }
        let batch = segment.batch_at(map, position, limit).map_err(|_| damage())?;
        let batch = batch.ok_or_else(damage)?;
        let end = position + batch.total_bytes();
        if end > present {
            segment.read_into_memory(map, present..end)?;
            reins.read_bytes += (end - present) as u64;
            reins.record_transfer(end - present)?;
            present = end;
        }
        let following = map.bytes(end..limit.min(end + PREFIX_BYTES)).unwrap_or_default();
        let checked = witnesses.check(&rules, cursor, (position as u64, &batch), following);
        cursor = checked.map_err(|_| damage())?;
        let step = VisitedBatch { batch, place };
        if !visit(step, reins)? {
            break;
        }
        position = end;
    }
    Ok(())
}
