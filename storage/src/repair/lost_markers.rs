//! The transaction markers among records that are given up.
//!
//! The transaction index has the abort markers, but it is saved only from time to time. Without a
//! marker, the producer's next one would also decide the transaction before it.

use std::ops::Range;

use milena_protocol::ids::Offset;
use milena_protocol::record::batch::{Batch, CRC_POSITION};

use crate::error::StorageError;
use crate::index::AbortedTransaction;
use crate::log::producer_replay;
use crate::log::state::LogState;

/// The size of a batch with a transaction marker.
pub(super) const MARKER_BYTES: usize = 78;

/// Returns the marker from which `remains` differ in one bit of or under the checksum.
pub(super) fn correct_marker(remains: &[u8]) -> Option<Vec<u8>> {
    (8 * CRC_POSITION..8 * MARKER_BYTES).find_map(|bit| {
        let mut bytes = remains.to_vec();
        *bytes.get_mut(bit / 8)? ^= 1 << (bit % 8);
        let (batch, _) = Batch::parse(&bytes).ok()?;
        let is_marker = batch.attributes().is_control() && batch.verify_crc().is_ok();
        is_marker.then_some(bytes)
    })
}

/// Adds an abort within `lost` for each transaction that is open before it, as far as it has
/// offsets, if the log's start has found the damage in batches that were not saved.
pub(super) fn abort_undecided(
    state: &LogState,
    lost: &Range<Offset>,
    aborts: &mut Vec<AbortedTransaction>,
) -> Result<(), StorageError> {
    if state.tail.lock().producers.doubt().is_none_or(|doubt| doubt.from >= lost.end) {
        return Ok(());
    }
    let producers = producer_replay::as_of(state, lost.start)?.active().into_iter();
    let mut open: Vec<_> =
        producers.filter_map(|it| Some((it.transaction_start_offset?, it.producer_id))).collect();
    open.sort_by_key(|(first_offset, _)| *first_offset);
    aborts.retain(|it| lost.contains(&it.last_offset));
    open.retain(|(_, id)| aborts.iter().all(|it| it.producer_id != *id));
    for (first_offset, producer_id) in open {
        let is_free = |offset: &Offset| aborts.iter().all(|it| it.last_offset != *offset);
        let Some(last_offset) = (lost.start.0..lost.end.0).map(Offset).find(is_free) else { break };
        let last_stable_offset = first_offset;
        aborts.push(AbortedTransaction {
            producer_id,
            first_offset,
            last_offset,
            last_stable_offset,
        });
    }
    Ok(())
}
