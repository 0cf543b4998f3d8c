//! Verifies batches before they are served.
//!
//! Only what this process appended in the last second or two is served unchecked, so that readers
//! at the end of a log pay nothing.

use std::ops::Range;
use std::sync::atomic::Ordering;

use milena_protocol::ids::Offset;

use super::Segment;
use crate::disk::map::SegmentMap;
use crate::environment::DirectoryEnvironment;
use crate::error::ReadError;
use crate::segment::batch_check::{BatchRules, PREFIX_BYTES};
use crate::segment::integrity::VerifiedRanges;

impl Segment {
    /// Forces all existing bytes to be verified again before they are served.
    pub(crate) fn distrust(&self) {
        self.integrity.publish_damage();
        self.checked_from.fetch_max(self.size(), Ordering::AcqRel);
        *self.verified.lock() = VerifiedRanges::default();
    }

    /// Stops trusting the bytes that were appended before the previous call.
    pub(crate) fn age(&self) {
        let old = self.integrity.size_at_tick.swap(self.size(), Ordering::Relaxed);
        self.checked_from.fetch_max(old, Ordering::AcqRel);
    }

    /// Whether it is known that no records are missing at the end of this sealed segment.
    pub(crate) fn is_end_checked(&self) -> bool {
        self.integrity.is_end_checked.load(Ordering::Acquire)
    }

    /// The position from which bytes are served unchecked.
    pub(crate) fn checked_from(&self) -> u64 {
        self.checked_from.load(Ordering::Acquire)
    }

    /// Whether the bytes from a position on are served unchecked.
    pub(crate) fn is_trusted(&self, position: usize) -> bool {
        position as u64 >= self.checked_from.load(Ordering::Acquire)
    }

    /// Returns the end of the servable batches in a range, which is before the first damaged one.
    /// Batches that the search for `from` skipped are checked too, because a damaged offset would
    /// have misled it.
    pub(crate) fn checked_end(
        &self,
        environment: &DirectoryEnvironment,
        map: &SegmentMap,
        (from, range): (Offset, Range<usize>),
        rules: impl FnOnce() -> BatchRules,
    ) -> Result<usize, ReadError> {
        let limit = self.limit(map);
        let checked_from = usize::try_from(self.checked_from.load(Ordering::Acquire));
        let until = range.end.min(limit).min(checked_from.unwrap_or(usize::MAX));
        // One offset earlier, so that the batch with `from` has a predecessor to be compared with.
        let start = self.start_of_search(environment, map, limit, from.plus(-1));
        let start = start.max(self.integrity.position_after_damage(from, limit)).min(range.start);
        let verified = self.verified.lock().expire(environment.seconds()).clone();
        if start >= until || verified.end_at(start).is_some_and(|(end, _)| end >= until) {
            return Ok(range.end);
        }
        let (rules, witnesses) = (rules(), self.gap_witnesses(environment)?);
        let (mut position, mut cursor) = (start, rules.start());
        // The batch at `start` is not compared with its predecessor, so it is not remembered.
        let mut verified_from = (start == 0).then_some(0);
        while position < until {
            if let Some(end) = verified.end_at(position) {
                (position, cursor) = end;
            } else {
                let Ok(Some(batch)) = self.batch_at(map, position, limit) else { break };
                let end = position + batch.total_bytes();
                let following = map.bytes(end..limit.min(end + PREFIX_BYTES)).unwrap_or_default();
                let checked = witnesses.check(&rules, cursor, (position as u64, &batch), following);
                let Ok(next) = checked else { break };
                self.observe(batch.record_count());
                (position, cursor) = (end, next);
            }
            verified_from.get_or_insert(position);
        }
        if let Some(from) = verified_from.filter(|from| *from < position) {
            self.verified.lock().add(from..position, cursor);
        }
        if position >= until {
            Ok(range.end)
        } else if position <= range.start {
            Err(self.corrupt(position))
        } else {
            Ok(position)
        }
    }
}
