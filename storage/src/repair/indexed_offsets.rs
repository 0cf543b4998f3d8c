//! Checks the first gap witnesses of a segment against its indexes.
//!
//! In a segment without witnesses, as Apache Kafka's, only the indexes repeat the offset of a
//! batch beside a gap. They have no checksums, and may belong to another version of the segment.
//! So they overrule a batch only if both agree, the offset fits between the batch's neighbours and
//! differs in one bit, and the offset index contradicts no other witness.

use std::cmp::Ordering;

use milena_protocol::ids::Offset;

use crate::environment::DirectoryEnvironment;
use crate::index::{OffsetEntry, OffsetIndex, TimeEntry, TimeIndex};
use crate::segment::gap_witness::GapWitness;
use crate::segment::{Segment, SegmentFileKind};

/// Returns the witness whose batch has moved and its true base offset, in a segment whose offsets
/// end at `end`. `witnesses` are in the order of their positions. Blocks.
pub(super) fn find_moved_batch<'w>(
    environment: &DirectoryEnvironment,
    (segment, end): (&Segment, Offset),
    witnesses: &'w mut [GapWitness],
) -> Option<(&'w mut GapWitness, Offset)> {
    let read = |kind| std::fs::read(segment.path(kind)).ok();
    let offsets = read(SegmentFileKind::OffsetIndex)?;
    let contradict = |OffsetEntry { relative_offset, position }| {
        let index = witnesses.binary_search_by_key(&u64::from(position), |it| it.position).ok()?;
        let last = segment.relative(witnesses.get(index)?.next_offset().plus(-1));
        (position > 0 && last != relative_offset).then_some((index, relative_offset))
    };
    let found: Vec<_> = OffsetIndex::entries(&offsets).filter_map(contradict).take(2).collect();
    let [(index, relative_offset)] = found[..] else { return None };
    let witness = witnesses.get_mut(index)?;
    let last = segment.base_offset.plus(relative_offset.into());
    let base = last.plus(-i64::from(witness.last_offset_delta));

    let map = segment.map(environment).ok()??;
    let (mut free, mut timestamp) = (segment.base_offset..end, None);
    let visited = segment.visit(&map, 0..segment.limit(&map), |position, batch| {
        let order = (position as u64).cmp(&witness.position);
        match order {
            Ordering::Less => free.start = batch.next_offset(),
            Ordering::Equal => timestamp = Some(batch.max_timestamp()),
            Ordering::Greater => free.end = batch.base_offset(),
        }
        order.is_le()
    });
    let entry = TimeEntry { timestamp: visited.ok().and(timestamp)?, relative_offset };
    let has_moved = (base.0 ^ witness.base_offset.0).cast_unsigned().is_power_of_two()
        && free.contains(&base)
        && free.contains(&last)
        && TimeIndex::entries(&read(SegmentFileKind::TimeIndex)?).any(|it| it == entry);
    has_moved.then_some((witness, base))
}
