//! Finds the record of a timestamp, and the timestamp of an offset.

use std::sync::Arc;

use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use milena_protocol::record::batch::{Batch, TimestampType};

use super::handle::LogReader;
use super::segment_read::{check_confirmed, check_through};
use super::slice::ReadLimit;
use crate::error::ReadError;
use crate::log::admission;
use crate::log::derived::lookup_indexes;
use crate::log::state::LogState;
use crate::segment::{Segment, TimestampOffset};

/// The maximum number of batches without a consumer-visible record that a search skips.
const MAX_SKIPPED_BATCHES: usize = 64;

/// A record found by time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundOffset {
    pub offset: Offset,
    /// The record's timestamp, whose source is `timestamp_kind`.
    pub timestamp: Timestamp,
    /// The leader epoch it was written in.
    pub leader_epoch: LeaderEpoch,
}

impl LogReader {
    /// Returns the start of the first segment on the disk that was written at or after a time, or
    /// the log end. Blocks.
    pub fn written_since(&self, time: Timestamp) -> Offset {
        let state = self.place.load();
        let (end, segments) = (state.log_end(), state.segments.load_full());
        let recent = segments.iter().find(|it| it.modified_at().is_none_or(|at| at >= time));
        recent.map_or(end, |segment| segment.base_offset)
    }

    /// Finds the first record at or after a timestamp and before `upper`. May block.
    pub fn offset_for_timestamp(
        &self,
        timestamp: Timestamp,
        upper: Offset,
    ) -> Result<Option<FoundOffset>, ReadError> {
        self.place.read(|state| state.suspect_after(offset_for_timestamp(state, timestamp, upper)))
    }

    /// Finds the first consumer-visible record from `from` on and before `upper`, skipping control
    /// batches and those for which `is_hidden` is true. Below the log start, the search starts at
    /// the log's first record. Examines at most `MAX_SKIPPED_BATCHES`; at that limit it returns the
    /// offset after the last of them, with that batch's timestamp. May block.
    pub fn first_record_from(
        &self,
        from: Offset,
        upper: Offset,
        is_hidden: impl Fn(&Batch<'_>) -> bool,
    ) -> Result<Option<FoundOffset>, ReadError> {
        let limit = ReadLimit { skips_empty: true, ..ReadLimit::new(upper, 1) };
        let mut next = from;
        let mut passed_at = Timestamp::NONE;
        for _ in 0..MAX_SKIPPED_BATCHES {
            next = next.max(self.published.current().log_start());
            if next >= upper {
                return Ok(None);
            }
            let slice = self.read_blocking(next, limit)?;
            let Ok((batch, _)) = Batch::parse(&slice.records) else {
                return slice.ensure_intact().map(|()| None);
            };
            let is_visible = !batch.attributes().is_control() && !is_hidden(&batch);
            let found = is_visible.then(|| first_record_from(&batch, next)).flatten();
            (next, passed_at) = (batch.next_offset(), batch.max_timestamp());
            slice.ensure_intact()?;
            if let Some((offset, timestamp)) = found {
                return Ok(
                    (offset < upper).then(|| found_in(&self.place.load(), offset, timestamp))
                );
            }
        }
        Ok((next < upper).then(|| found_in(&self.place.load(), next, passed_at)))
    }

    /// Finds the first record with the log's largest timestamp (KIP-734). May block.
    pub fn max_timestamp_offset(&self) -> Result<Option<FoundOffset>, ReadError> {
        self.place.read(|state| state.suspect_after(max_timestamp_offset(state)))
    }
}

/// Implements [`LogReader::offset_for_timestamp`] on the log's current state.
fn offset_for_timestamp(
    state: &LogState,
    timestamp: Timestamp,
    upper: Offset,
) -> Result<Option<FoundOffset>, ReadError> {
    let environment = &state.environment;
    let start = state.log_start();
    let segments = state.segments.load_full();
    let first = LogState::segment_index(&segments, start);
    for (index, segment) in segments.iter().enumerate().skip(first) {
        let is_behind = segment.base_offset >= upper;
        let is_candidate = !is_behind && largest_of(state, segment)?.timestamp >= timestamp;
        // The record may be among those that are missing before this segment.
        if (is_behind || is_candidate || index + 1 == segments.len())
            && let Some(previous) = index.checked_sub(1).and_then(|index| segments.get(index))
        {
            state.check_end(previous, segment.base_offset)?;
        }
        if is_behind {
            break;
        }
        if !is_candidate {
            continue;
        }
        let Some(map) = segment.map(environment)? else { continue };
        lookup_indexes::check(state, segment);
        let mut found = None;
        let position = segment.floor_of_time(environment, &map, timestamp);
        let (mut from, mut last) = (None, position);
        segment.visit(&map, position..segment.limit(&map), |at, batch| {
            (from, last) = (from.or(Some(batch.base_offset())), at);
            if batch.max_timestamp() >= timestamp && batch.last_offset() >= start {
                found = first_record(batch, start, |at| at >= timestamp);
            }
            found.is_none()
        })?;
        // A damaged base offset must not move the check past the start of the search.
        let from = from.filter(|from| (segment.base_offset..state.log_end()).contains(from));
        let from = from.unwrap_or(segment.base_offset);
        check_through(state, (segment, &map), from, last)?;
        check_confirmed(segment, from)?;
        if let Some((offset, timestamp)) = found {
            return Ok((offset < upper).then(|| found_in(state, offset, timestamp)));
        }
    }
    Ok(None)
}

/// Implements [`LogReader::max_timestamp_offset`] on the log's current state.
fn max_timestamp_offset(state: &LogState) -> Result<Option<FoundOffset>, ReadError> {
    let environment = &state.environment;
    let start = state.log_start();
    let segments = state.segments.load_full();
    let mut largest: Option<(TimestampOffset, &Arc<Segment>)> = None;
    for segment in segments.iter() {
        let candidate = largest_of(state, segment)?;
        if candidate.offset.0 >= 0
            && largest.is_none_or(|(largest, _)| candidate.timestamp > largest.timestamp)
        {
            largest = Some((candidate, segment));
        }
    }
    let Some((largest, segment)) = largest else { return Ok(None) };
    let Some(map) = segment.map(environment)? else { return Ok(None) };
    let mut found = None;
    let Some(at) = segment.locate(environment, &map, largest.offset)? else { return Ok(None) };
    check_through(state, (segment, &map), largest.offset, at.position)?;
    check_confirmed(segment, largest.offset)?;
    segment.visit(&map, at.position..segment.limit(&map), |_, batch| {
        found = first_record(batch, start, |at| at == largest.timestamp);
        false
    })?;
    Ok(found.map(|(offset, timestamp)| found_in(state, offset, timestamp)))
}

fn largest_of(state: &LogState, segment: &Arc<Segment>) -> Result<TimestampOffset, ReadError> {
    if Arc::ptr_eq(segment, &state.active()) {
        return Ok(state.tail.lock().largest);
    }
    segment.largest(&state.environment)
}

fn found_in(state: &LogState, offset: Offset, timestamp: Timestamp) -> FoundOffset {
    let leader_epoch = state.epochs.read().epoch_at(offset);
    FoundOffset { offset, timestamp, leader_epoch }
}

/// Finds the first record of a batch at or after `from`. Uses only the header if possible, because
/// the records may need decompressing.
fn first_record_from(batch: &Batch<'_>, from: Offset) -> Option<(Offset, Timestamp)> {
    let is_whole = batch.record_count() == batch.last_offset_delta().saturating_add(1);
    let attributes = batch.attributes();
    let at = batch.base_offset().max(from);
    if is_whole && attributes.timestamp_type() == TimestampType::LogAppendTime {
        return Some((at, batch.max_timestamp()));
    }
    if is_whole && at == batch.base_offset() && !attributes.has_delete_horizon() {
        return Some((at, batch.base_timestamp()));
    }
    first_record(batch, from, |_| true)
}

/// Finds the first record of a batch at or after `start` whose timestamp satisfies `wanted`.
pub(crate) fn first_record(
    batch: &Batch<'_>,
    start: Offset,
    wanted: impl Fn(Timestamp) -> bool,
) -> Option<(Offset, Timestamp)> {
    let base = batch.base_offset();
    let stamped = batch.attributes().timestamp_type() == TimestampType::LogAppendTime;
    admission::first_record(batch, |record| {
        let offset = base.plus(i64::from(record.offset_delta));
        let timestamp = if stamped {
            batch.max_timestamp()
        } else {
            Timestamp(batch.base_timestamp().0.wrapping_add(record.timestamp_delta))
        };
        (offset >= start && wanted(timestamp)).then_some((offset, timestamp))
    })
}
