//! Which tombstones and transaction markers a pass may remove once their delete horizon has passed.
//!
//! A horizon alone proves nothing: another replica or Apache Kafka may have set it, and the
//! cleaner's checkpoint may be wrong. A tombstone is removed only if
//!
//! * every replica has it, and no copy of the log is being made in another directory,
//! * an earlier pass covered it, so a replica that copies this log from now on gets no older value,
//! * its key has been in this pass's offset map, so the pass removes any older value that is left,
//! * and the pass has not kept an earlier batch without looking at its records.
//!
//! A marker needs the first condition, and that no batch of its transaction is left.

use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::batch::Batch;

/// The bounds of one pass.
#[derive(Clone, Copy, Debug)]
pub(super) struct ExpiryBounds {
    /// Expired tombstones are retained from this offset on.
    pub(super) tombstones: Offset,
    /// The expired tombstones below this offset were in the map in earlier rounds.
    pub(super) mapped_end: Offset,
    /// Expired markers are retained from this offset on.
    pub(super) markers: Offset,
    /// The number of expired tombstones and markers that were retained.
    pub(super) retained: u64,
}

impl ExpiryBounds {
    /// Creates the bounds for a log that every replica and future log has up to `replicated_end`.
    pub(super) fn new(replicated_end: Offset, first_dirty: Offset) -> Self {
        let tombstones = replicated_end.min(first_dirty);
        Self { tombstones, mapped_end: Offset::ZERO, markers: replicated_end, retained: 0 }
    }

    pub(super) fn keep_tombstones_from(&mut self, offset: Offset) {
        self.tombstones = self.tombstones.min(offset);
    }
}

/// The time from which the tombstones or the marker of a batch may be removed (KIP-534).
pub(super) fn delete_horizon(batch: &Batch<'_>) -> Option<Timestamp> {
    batch.attributes().has_delete_horizon().then(|| batch.base_timestamp())
}

/// Whether a batch has a delete horizon that has passed.
pub(super) fn is_expired(batch: &Batch<'_>, now: Timestamp) -> bool {
    delete_horizon(batch).is_some_and(|horizon| horizon <= now)
}
