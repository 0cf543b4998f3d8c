//! Visits the intact batches of a segment that may be damaged.

use std::ops::Range;

use milena_protocol::ids::Offset;
use milena_protocol::record::batch::Batch;

use crate::disk::file_window::ReadSource;
use crate::environment::DirectoryEnvironment;
use crate::error::StorageError;
use crate::index::leader_epochs::LeaderEpochHistory;
use crate::segment::batch_check::{BatchRules, DamagedRange, PREFIX_BYTES};
use crate::segment::file_scan::{FileScan, ScanResult};
use crate::segment::{Segment, SegmentFileKind};

/// What a walk over a segment meets, in the order of the file.
pub(crate) enum SegmentPart<'a> {
    Batch(&'a Batch<'a>),
    /// Offsets whose batches are damaged.
    Damage(Range<Offset>),
}

/// The rules for a segment whose offsets end at `end`, without regard to leader epochs.
fn rules_of(segment: &Segment, end: Offset) -> BatchRules {
    BatchRules { offsets: segment.base_offset..end, epochs: LeaderEpochHistory::default() }
}

/// Scans the first `size` bytes of a segment whose offsets end at `end`.
pub(crate) fn scan_segment(
    environment: &DirectoryEnvironment,
    segment: &Segment,
    bounds: (u64, Offset),
    visit: &mut dyn FnMut(u64, &Batch<'_>),
) -> Result<ScanResult, StorageError> {
    environment.check_io("scan a segment", begin_scan(environment, segment, bounds)?.run(visit))
}

/// Starts the scan of [`scan_segment`].
pub(crate) fn begin_scan(
    environment: &DirectoryEnvironment,
    segment: &Segment,
    (size, end): (u64, Offset),
) -> Result<FileScan, StorageError> {
    environment.write_buffer.write_segment(segment.file_id)?;
    let path = segment.path(SegmentFileKind::Log);
    let scan = FileScan::open(&path, size, rules_of(segment, end), ReadSource::Cache);
    Ok(environment.check_io("scan a segment", scan)?.with_index(segment.offset_index.load_full()))
}

/// Visits the batches with offsets in `wanted`, and the damage among them, in a segment whose
/// offsets end at `end`. Returns the offset after the last of them. Earlier batches cost only their
/// headers, unless there is damage.
pub(crate) fn visit_parts(
    environment: &DirectoryEnvironment,
    (segment, end): (&Segment, Offset),
    wanted: Range<Offset>,
    visit: &mut dyn FnMut(SegmentPart<'_>),
) -> Result<Offset, StorageError> {
    let Some(map) = segment.map(environment)? else { return Ok(segment.base_offset) };
    let (rules, limit) = (rules_of(segment, end), segment.limit(&map));
    let witnesses = segment.gap_witnesses(environment)?;
    let (mut position, mut cursor) = (0, rules.start());
    let mut is_damaged = false;
    while position < limit && cursor.next_offset < wanted.end && !is_damaged {
        is_damaged = true;
        let Ok(Some(batch)) = segment.batch_at(&map, position, limit) else { break };
        let next = position + batch.total_bytes();
        let is_skipped = batch.base_offset() == cursor.next_offset
            && (batch.base_offset()..wanted.start).contains(&batch.last_offset());
        if is_skipped {
            cursor.next_offset = batch.next_offset();
        } else {
            let following = map.bytes(next..limit.min(next + PREFIX_BYTES)).unwrap_or_default();
            let checked = witnesses.check(&rules, cursor, (position as u64, &batch), following);
            let Ok(checked) = checked else { break };
            cursor = checked;
            if wanted.contains(&batch.base_offset()) {
                visit(SegmentPart::Batch(&batch));
            }
        }
        (position, is_damaged) = (next, false);
    }
    segment.ensure_intact(environment, &map)?;
    if !is_damaged {
        return Ok(cursor.next_offset);
    }
    // The offsets of a skipped batch may have been the damage.
    let mut next = cursor.next_offset.min(wanted.start);
    let ScanResult { damage, .. } =
        scan_segment(environment, segment, (limit as u64, end), &mut |_, _| ())?;
    let is_wanted =
        |it: &DamagedRange| it.offsets.end > wanted.start && it.offsets.start < wanted.end;
    let mut damage = damage.into_iter().filter(is_wanted).peekable();
    scan_segment(environment, segment, (limit as u64, end), &mut |at, batch| {
        while let Some(range) = damage.next_if(|range| range.bytes.start < at) {
            visit(SegmentPart::Damage(range.offsets));
        }
        if at >= position as u64 && wanted.contains(&batch.base_offset()) {
            visit(SegmentPart::Batch(batch));
        }
        next = batch.next_offset();
    })?;
    for range in damage {
        next = range.offsets.end;
        visit(SegmentPart::Damage(range.offsets));
    }
    Ok(next)
}
