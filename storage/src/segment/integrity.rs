//! What is known about the integrity of one segment.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use milena_protocol::ids::Offset;
use parking_lot::Mutex;

use crate::segment::batch_check::{BatchCursor, DamagedRange};

/// The number of verified ranges remembered per segment: one for each sequential reader.
const VERIFIED_RANGES: usize = 16;
/// How far before a verified range a read may start and still count as verified, because a search
/// starts at an index entry.
pub(crate) const VERIFIED_SLACK_BYTES: usize = 64 << 10;
/// How long a range counts as verified. Its pages may be evicted and read again from the disk.
const VERIFIED_SECONDS: u32 = 10;

/// The results of checks on a segment.
#[derive(Debug, Default)]
pub(crate) struct SegmentIntegrity {
    /// A reader has run into damage that no scan has confirmed yet.
    pub(crate) is_suspect: AtomicBool,
    /// No records are missing between this sealed segment and the next one.
    pub(crate) is_end_checked: AtomicBool,
    /// The damage found by the last scan.
    pub(crate) damage: Mutex<Vec<DamagedRange>>,
    /// Whether `damage` has ever had a range, so that other reads need not lock it.
    was_damaged: AtomicBool,
    /// The segment's size at the last tick of the sync thread.
    pub(crate) size_at_tick: AtomicU64,
}

impl SegmentIntegrity {
    /// Whether the segment is damaged or suspect.
    pub(crate) fn is_doubted(&self) -> bool {
        self.is_suspect.load(Ordering::Acquire) || !self.damage.lock().is_empty()
    }

    /// Lets reads go around the ranges that are in `damage` now.
    pub(super) fn publish_damage(&self) {
        self.was_damaged.fetch_or(!self.damage.lock().is_empty(), Ordering::AcqRel);
    }

    /// The position of the unconfirmed batches at which a search for `offset` starts, if it does.
    pub(crate) fn unconfirmed_position(&self, offset: Offset) -> Option<usize> {
        let damage = self.was_damaged.load(Ordering::Acquire).then(|| self.damage.lock())?;
        let range = damage.iter().find(|it| (it.offsets.end..it.unconfirmed.end).contains(&offset));
        range.map(|range| range.bytes.end as usize)
    }

    /// The position of the intact batch after the last known damage below `offset`, or 0. A search
    /// starts there, so that other replicas can get every intact batch.
    pub(super) fn position_after_damage(&self, offset: Offset, limit: usize) -> usize {
        if !self.was_damaged.load(Ordering::Acquire) {
            return 0;
        }
        let damage = self.damage.lock();
        let below = damage.iter().filter(|range| range.offsets.end <= offset);
        below.map(|range| range.bytes.end as usize).rfind(|end| *end < limit).unwrap_or(0)
    }
}

/// Disjoint ranges of whole batches, newest last.
#[derive(Clone, Debug, Default)]
pub(crate) struct VerifiedRanges {
    /// Each with the cursor at its end.
    ranges: Vec<(Range<usize>, BatchCursor)>,
    /// When the first was verified, in seconds of the environment's clock.
    since: u32,
}

impl VerifiedRanges {
    /// Forgets the ranges if they are old.
    pub(crate) fn expire(&mut self, now: u32) -> &mut Self {
        if self.ranges.is_empty() || now.saturating_sub(self.since) >= VERIFIED_SECONDS {
            self.ranges.clear();
            self.since = now;
        }
        self
    }

    /// Returns the end of the range that contains a position.
    pub(crate) fn end_at(&self, position: usize) -> Option<(usize, BatchCursor)> {
        let found = self.ranges.iter().find(|(range, _)| range.contains(&position));
        found.map(|(range, cursor)| (range.end, *cursor))
    }

    pub(crate) fn nearly_covers(&self, wanted: &Range<usize>) -> bool {
        self.ranges.iter().any(|(range, _)| {
            range.start <= wanted.start.saturating_add(VERIFIED_SLACK_BYTES)
                && range.end >= wanted.end
        })
    }

    pub(crate) fn add(&mut self, mut added: Range<usize>, mut cursor: BatchCursor) {
        self.ranges.retain(|(range, at_end)| {
            let is_apart = range.end < added.start || added.end < range.start;
            if !is_apart {
                cursor = if range.end > added.end { *at_end } else { cursor };
                added = range.start.min(added.start)..range.end.max(added.end);
            }
            is_apart
        });
        if self.ranges.len() == VERIFIED_RANGES {
            self.ranges.remove(0);
        }
        self.ranges.push((added, cursor));
        assert!(self.ranges.len() <= VERIFIED_RANGES, "the verified ranges are unbounded");
    }
}
