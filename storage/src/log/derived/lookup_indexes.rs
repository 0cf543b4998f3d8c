//! Rebuilding the offset and time indexes of a segment.
//!
//! Lookups return the correct batch even with a damaged or incomplete index, but have to read more.
//! So a cheap check for out-of-order and missing entries is enough.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::scan::{scan_batches, with_files_locked};
use crate::disk::checkpoint::{self, DurabilityLevel};
use crate::error::ReadError;
use crate::index::{OffsetIndex, TimeIndex};
use crate::log::state::LogState;
use crate::segment::{Segment, SegmentFileKind, TimestampOffset};

/// The longest run of batches without an entry that is accepted in a large segment. Older versions
/// of Kafka add only one entry for each fetch response.
const MAX_UNINDEXED_BYTES: usize = 4 << 20;

/// Checks the indexes of a segment once per process, and rebuilds them if they need it. Blocks.
/// After an error they stay as they are; the read that follows reports damaged batches.
pub(crate) fn check(state: &LogState, segment: &Arc<Segment>) {
    if segment.verification.claim_lookup_check()
        && are_intact(state, segment) == Ok(false)
        // The indexes may be the only evidence that the segment has lost its end.
        && state.check_sealed_end(segment).is_ok()
    {
        let _ = rebuild(state, segment);
    }
}

fn are_intact(state: &LogState, segment: &Segment) -> Result<bool, ReadError> {
    let read = |kind| std::fs::read(segment.path(kind)).unwrap_or_default();
    let (offsets, times) = (read(SegmentFileKind::OffsetIndex), read(SegmentFileKind::TimeIndex));
    let (time_entries, last_time) = TimeIndex::valid_prefix(&times, u32::MAX);
    if OffsetIndex::valid_prefix(&offsets, segment.size()) * 8 != offsets.len()
        || time_entries * 12 != times.len()
    {
        return Ok(false);
    }
    let has_times = if segment.finished.load(Ordering::Acquire) {
        let largest = segment.largest(&state.environment)?.timestamp;
        largest.0 < 0 || last_time.is_some_and(|last| last.timestamp == largest)
    } else {
        offsets.is_empty() || !times.is_empty()
    };
    Ok(has_times && !lacks_entries(state, segment, &offsets)?)
}

/// Whether the widest gap between two entries holds batches that should have one.
fn lacks_entries(state: &LogState, segment: &Segment, offsets: &[u8]) -> Result<bool, ReadError> {
    let end = usize::try_from(segment.verification.inherited_bytes()).unwrap_or(usize::MAX);
    let positions = || OffsetIndex::entries(offsets).map(|it| end.min(it.position as usize));
    let gaps = [0].into_iter().chain(positions()).zip(positions().chain([end]));
    let Some((from, to)) = gaps.max_by_key(|(from, to)| to - from) else { return Ok(false) };
    let interval = state.config.load().index_interval_bytes as usize;
    let accepted = (end / 4).min(MAX_UNINDEXED_BYTES).max(interval.saturating_mul(4));
    let mut is_lacking = false;
    if to - from > accepted
        && let Some(map) = segment.map(&state.environment)?
    {
        segment.visit(&map, from..to, |position, _| {
            is_lacking = position - from > accepted;
            !is_lacking
        })?;
    }
    Ok(is_lacking)
}

fn rebuild(state: &LogState, segment: &Arc<Segment>) -> Result<(), ReadError> {
    let environment = &*state.environment;
    let interval = state.config.load().index_interval_bytes as usize;
    // Collects the entries; it has no files of its own.
    let directory = Arc::clone(&segment.directory);
    let rebuilt = Segment::new(environment, segment.log, directory, segment.base_offset, 0);
    let (mut largest, mut since_entry) = (TimestampOffset::NONE, 0);
    let mut add_entries = |range| {
        scan_batches(state, segment, range, |position, batch| {
            largest.observe(batch.max_timestamp(), batch.last_offset());
            if since_entry > interval {
                rebuilt.index(batch.last_offset(), position, largest);
                since_entry = 0;
            }
            since_entry += batch.total_bytes();
        })
        .map(|()| largest)
    };
    let scanned = segment.size();
    add_entries(0..scanned)?;
    with_files_locked(state, segment, || {
        let is_finished = segment.finished.load(Ordering::Acquire);
        // Appends to this segment wait from here on.
        let _tail = (!is_finished).then(|| state.tail.lock());
        rebuilt.note_time(add_entries(scanned..segment.size())?);
        let durability = match is_finished {
            true => DurabilityLevel::PowerLoss,
            false => DurabilityLevel::ProcessCrash,
        };
        let replace = |kind, bytes: &[u8]| {
            let path = segment.path(kind);
            let written =
                checkpoint::replace_atomically(&*environment.disk, &path, bytes, durability);
            environment.check_io("rebuild an index", written)
        };
        let offsets = rebuilt.offset_index.load();
        replace(SegmentFileKind::OffsetIndex, &offsets.encode_recent())?;
        segment.offset_index.store(Arc::new(OffsetIndex::with_file(offsets.len())));
        let (_, times) = rebuilt.time_index.lock().unwritten();
        replace(SegmentFileKind::TimeIndex, &TimeIndex::encode(&times))?;
        *segment.time_index.lock() = TimeIndex::with_file(times.len(), times.last().copied());
        Ok(())
    })?
}
