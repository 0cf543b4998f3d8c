//! Selects the records of a batch to retain.

use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::batch::Batch;
use milena_protocol::record::record::{Record, Records};

use super::expiry::{ExpiryBounds, is_expired};
use super::offsets::{KeyHash, OffsetMap};

/// The batch cannot be read, though its checksum matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct UnreadableBatch;

/// Selects and counts the retained records of one batch.
pub(super) struct RecordSelection<'r> {
    offsets: &'r OffsetMap,
    is_expired: bool,
    /// Expired tombstones are retained from this offset on.
    tombstone_bound: Offset,
    /// Records up to the last one of the pass, if that is in this batch.
    until_last: Option<i32>,
    last_of_pass: Option<Offset>,
    pub(super) kept: i32,
    pub(super) has_tombstones: bool,
    /// The number of expired tombstones that are retained.
    pub(super) expired: u64,
}

impl<'r> RecordSelection<'r> {
    /// `bound` is the end of the pass.
    pub(super) fn new(
        batch: &Batch<'_>,
        offsets: &'r OffsetMap,
        now: Timestamp,
        bound: Offset,
        expiry: &ExpiryBounds,
    ) -> Self {
        Self {
            offsets,
            is_expired: is_expired(batch, now),
            tombstone_bound: expiry.tombstones,
            until_last: (batch.next_offset() >= bound).then(|| batch.record_count()),
            last_of_pass: None,
            kept: 0,
            has_tombstones: false,
            expired: 0,
        }
    }

    /// Counts the batch's next record and returns whether it is retained.
    pub(super) fn select(&mut self, record: &RecordSummary) -> bool {
        self.until_last = self.until_last.map(|left| left - 1);
        if self.until_last == Some(0) {
            self.last_of_pass = Some(record.offset);
        }
        let stays = self.is_kept(record);
        let is_tombstone = stays && !record.has_value;
        self.kept += i32::from(stays);
        self.has_tombstones |= is_tombstone;
        self.expired += u64::from(is_tombstone && self.is_expired);
        stays
    }

    /// Returns whether a record already counted by [`select`](Self::select) is retained.
    pub(super) fn is_kept(&self, record: &RecordSummary) -> bool {
        let keeps_tombstones = !self.is_expired || record.offset >= self.tombstone_bound;
        self.last_of_pass == Some(record.offset)
            || record.should_retain(self.offsets, keeps_tombstones)
    }
}

/// The properties of a record that the filter needs.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecordSummary {
    pub(super) key: Option<KeyHash>,
    pub(super) offset: Offset,
    pub(super) has_value: bool,
}

/// Summarises all records of a batch before the first map lookup. The map is larger than the CPU
/// caches, and this lets the processor overlap several cache misses.
pub(super) fn outline(
    batch: &Batch<'_>,
    plain: &[u8],
    offsets: &OffsetMap,
    outlines: &mut Vec<RecordSummary>,
) -> Result<(), UnreadableBatch> {
    outlines.clear();
    let mut records = Records::new(plain, batch.record_count());
    for record in &mut records {
        let record = record.map_err(|_| UnreadableBatch)?;
        outlines.push(RecordSummary::of(batch, &record, offsets));
    }
    if records.has_rest() { Err(UnreadableBatch) } else { Ok(()) }
}

impl RecordSummary {
    pub(super) fn of(batch: &Batch<'_>, record: &Record<'_>, offsets: &OffsetMap) -> Self {
        Self {
            key: record.key.map(|key| offsets.hash(key)),
            offset: batch.base_offset().plus(i64::from(record.offset_delta)),
            has_value: record.value.is_some(),
        }
    }

    fn should_retain(&self, offsets: &OffsetMap, keeps_tombstones: bool) -> bool {
        if self.offset >= offsets.end() {
            return true;
        }
        // Compaction may have been enabled after records without keys were written.
        let Some(key) = self.key else { return false };
        (self.has_value || keeps_tombstones) && !offsets.is_superseded(key, self.offset)
    }
}
