//! What is known about the integrity of one segment.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use milena_protocol::ids::Offset;
use parking_lot::Mutex;

use crate::segment::batch_check::DamagedRange;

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
    /// Held while batches are verified ahead of a reader, so that no other thread repeats that.
    pub(crate) verifying: Mutex<()>,
    /// The segment's size at the last tick of the sync thread.
    pub(crate) size_at_tick: AtomicU64,
}

impl SegmentIntegrity {
    /// Whether the segment is damaged or suspect.
    pub(crate) fn is_doubted(&self) -> bool {
        self.is_suspect.load(Ordering::Acquire) || !self.damage.lock().is_empty()
    }

    pub(super) fn was_damaged(&self) -> bool {
        self.was_damaged.load(Ordering::Acquire)
    }

    /// Lets reads go around the ranges that are in `damage` now.
    pub(super) fn publish_damage(&self) {
        self.was_damaged.fetch_or(!self.damage.lock().is_empty(), Ordering::AcqRel);
    }

    /// The position of the unconfirmed batches at which a search for `offset` starts, if it does.
    pub(crate) fn unconfirmed_position(&self, offset: Offset) -> Option<usize> {
        let damage = self.was_damaged().then(|| self.damage.lock())?;
        let range = damage.iter().find(|it| (it.offsets.end..it.unconfirmed.end).contains(&offset));
        range.map(|range| range.bytes.end as usize)
    }

    /// The position of the intact batch after the last known damage below `offset`, or 0. A search
    /// starts there, so that other replicas can get every intact batch.
    pub(super) fn position_after_damage(&self, offset: Offset, limit: usize) -> usize {
        if !self.was_damaged() {
            return 0;
        }
        let damage = self.damage.lock();
        let below = damage.iter().filter(|range| range.offsets.end <= offset);
        below.map(|range| range.bytes.end as usize).rfind(|end| *end < limit).unwrap_or(0)
    }
}
