//! Verifies batches before they are served.
//!
//! Only what this process appended in the last second or two is served unchecked, so that readers
//! at the end of a log pay nothing. Other bytes are verified once while they stay in the page cache
//! (`verified`).

use std::ops::Range;
use std::sync::atomic::Ordering;

use milena_protocol::ids::Offset;

use super::Segment;
use crate::disk::map::{SegmentMap, system_page_bytes};
use crate::environment::DirectoryEnvironment;
use crate::error::ReadError;
use crate::segment::batch_check::{BatchRules, PREFIX_BYTES};
use crate::segment::verified::VerifiedRanges;

/// How far from a touched page the kernel may read, with its usual settings.
const RELOADED_BYTES: usize = 4 << 20;

impl Segment {
    /// Forces all existing bytes to be verified again before they are served.
    pub(crate) fn distrust(&self) {
        self.integrity.publish_damage();
        self.end_fresh_bytes();
        self.verified.lock().clear();
    }

    /// Forgets all verified ranges if one has lost a page near `range`. Call it before touching
    /// the range: the kernel then reloads its surroundings too, and the eviction leaves no trace.
    pub(crate) fn forget_evicted(&self, map: &SegmentMap, range: Range<usize>) {
        let near =
            range.start.saturating_sub(RELOADED_BYTES)..range.end.saturating_add(RELOADED_BYTES);
        let copy = self.verified.lock().clone();
        if !copy.within(near).all(|part| map.is_cached(part)) {
            self.verified.lock().clear();
        }
    }

    /// As [`Self::forget_evicted`], before [`SegmentMap::is_intact`] touches one of the last pages.
    #[inline]
    pub(super) fn forget_evicted_end(&self, map: &SegmentMap) {
        let end = map.published();
        let last = end.saturating_sub(system_page_bytes())..end;
        // Fresh bytes are in memory, so readers at the end of a log need no system call.
        if self.checked_from() >= end as u64 && !map.is_cached(last.clone()) {
            self.forget_evicted(map, last);
        }
    }

    /// Keeps the verified ranges from lapsing while they are cached. Call it every second for as
    /// long as it returns true.
    pub(crate) fn renew_verified(&self, now: u32) -> bool {
        let Some(map) = self.current_map() else { return false };
        let due = self.verified.lock().due(now);
        due.iter().for_each(|copy| self.confirm_verified(&map, copy, now));
        self.verified.lock().is_worth_confirming()
    }

    /// Confirms the ranges from before the segment was unmapped, with a map that is still unused.
    pub(super) fn resume_verified(&self, map: &SegmentMap, now: u32) {
        let suspended = self.verified.lock().suspended(now);
        suspended.iter().for_each(|copy| self.confirm_verified(map, copy, now));
    }

    fn confirm_verified(&self, map: &SegmentMap, copy: &VerifiedRanges, now: u32) {
        match copy.within(0..usize::MAX).all(|part| map.is_cached(part)) {
            true => self.verified.lock().confirm(copy, now),
            false => self.verified.lock().clear(),
        }
    }

    /// Stops trusting the bytes that were appended before the previous call. Returns the number of
    /// bytes that were appended since.
    pub(crate) fn age(&self) -> u64 {
        let size = self.size();
        let old = self.integrity.size_at_tick.swap(size, Ordering::Relaxed);
        self.checked_from.fetch_max(old, Ordering::AcqRel);
        size.saturating_sub(old)
    }

    /// Stops trusting all bytes that were appended so far.
    pub(crate) fn end_fresh_bytes(&self) {
        self.checked_from.fetch_max(self.size(), Ordering::AcqRel);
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
        let now = environment.seconds();
        let verified = self.verified.lock().expire(now).clone();
        if start >= until || verified.range_at(start).is_some_and(|(it, _)| it.end >= until) {
            return Ok(range.end);
        }
        let (rules, witnesses) = (rules(), self.gap_witnesses(environment)?);
        let (mut position, mut cursor) = (start, rules.start());
        // The batch at `start` is not compared with its predecessor, so it is not remembered.
        let mut verified_from = (start == 0).then_some(0);
        while position < until {
            if let Some((known, at_end)) = verified.range_at(position) {
                (position, cursor) = (known.end, at_end);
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
            let mut ranges = self.verified.lock();
            ranges.add(&verified, (from..position, cursor), now);
            let needs_renewal = ranges.is_worth_confirming() && !verified.is_worth_confirming();
            drop(ranges);
            if needs_renewal {
                environment.maintenance.mark_mapped(self.log);
            }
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
