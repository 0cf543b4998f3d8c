//! Locally generated batches for a damaged range.

use std::collections::BTreeMap;
use std::ops::Range;

use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use milena_protocol::record::batch::{
    Attributes, Batch, LENGTH_POSITION, LOG_OVERHEAD_BYTES, MAGIC_POSITION, patch,
};
use milena_protocol::record::builder::{BatchBuilder, BatchOptions};

use super::rules::RepairRules;
use crate::index::leader_epochs::LeaderEpochHistory;
use crate::segment::batch_check::{DamagedRange, LAST_OFFSET_DELTA_POSITION, PREFIX_BYTES};
use crate::segment::gap_witness::GapWitnesses;

/// Batches with transaction markers, by the offsets that they get.
pub(super) type Markers = BTreeMap<Offset, Vec<u8>>;

/// What confirms the headers in a damaged range.
pub(super) struct HeaderEvidence<'e> {
    pub(super) damage: &'e DamagedRange,
    pub(super) epochs: &'e LeaderEpochHistory,
    pub(super) witnesses: &'e GapWitnesses,
    pub(super) segment_bytes: u64,
}

/// Recomputes the header fields of one batch that the checksum does not cover. Succeeds only if
/// every checksum matches, the batches fill the range's offsets except for gaps between witnessed
/// ones, and no other batch has to change. Also returns the end of the last batch.
///
/// Batches that were copied from other offsets have valid checksums too. Without a witness, a base
/// offset is therefore only restored if a single bit is wrong and another batch in its segment
/// confirms the position.
pub(super) fn restore_headers<R: RepairRules>(
    mut bytes: Vec<u8>,
    HeaderEvidence { damage, epochs, witnesses, segment_bytes }: HeaderEvidence<'_>,
) -> Option<(Vec<u8>, Offset)> {
    let (mut rest, mut next) = (&mut bytes[..], damage.offsets.start);
    let (mut restored_batches, mut may_have_gap) = (0, true);
    while !rest.is_empty() {
        let stored: [u8; PREFIX_BYTES] = *rest.first_chunk()?;
        *rest.get_mut(MAGIC_POSITION)? = 2;
        if !Batch::parse(rest).is_ok_and(|(batch, _)| batch.verify_crc().is_ok()) {
            // The length may be damaged, if this is the only batch left.
            let length = i32::try_from(rest.len() - LOG_OVERHEAD_BYTES).ok()?;
            let field = rest.get_mut(LENGTH_POSITION..LOG_OVERHEAD_BYTES)?;
            field.copy_from_slice(&length.to_be_bytes());
        }
        let (batch, _) = Batch::parse(rest).ok()?;
        batch.verify_crc().ok()?;
        let (len, count) = (batch.total_bytes(), i64::from(batch.last_offset_delta()) + 1);
        let witnessed = witnesses.base_offset_of(damage.bytes.end - rest.len() as u64, &batch);
        let base = witnessed.unwrap_or(next);
        let wrong_bits = (batch.base_offset().0 ^ base.0).count_ones();
        let has_neighbour = (len as u64) < segment_bytes;
        let is_confirmed =
            witnessed.is_some() || R::may_restore_base_offset(wrong_bits, has_neighbour);
        if !is_confirmed || base < next || base > next && !may_have_gap {
            return None;
        }
        let known = Some(epochs.epoch_at(base)).filter(|epoch| *epoch != LeaderEpoch::NONE);
        let epoch = known.unwrap_or(batch.leader_epoch());
        patch::place(rest, base, epoch);
        restored_batches += usize::from(!rest.starts_with(&stored));
        (next, may_have_gap) = (base.plus(count), witnessed.is_some());
        rest = rest.get_mut(len..)?;
    }
    let end = damage.offsets.end;
    let is_filled = next == end || next < end && may_have_gap && !bytes.is_empty();
    (is_filled && restored_batches <= 1).then_some((bytes, next))
}

/// Batches without records that cover lost offsets, as compaction leaves them, around `markers`.
pub(super) fn placeholders(
    offsets: &Range<Offset>,
    epochs: &LeaderEpochHistory,
    markers: &Markers,
) -> Option<Vec<u8>> {
    let (mut bytes, mut next) = (Vec::new(), offsets.start);
    while next < offsets.end {
        let (mut batch, end) = match markers.get(&next) {
            Some(marker) => (marker.clone(), next.plus(1)),
            None => {
                let markers = markers.keys().copied();
                let starts = epochs.entries().iter().map(|entry| entry.start_offset);
                let end = markers.chain(starts).filter(|at| *at > next).fold(offsets.end, Ord::min);
                (empty_batch(i32::try_from(end.0 - next.0 - 1).ok()?)?, end)
            }
        };
        patch::place(&mut batch, next, epochs.epoch_at(next));
        bytes.append(&mut batch);
        next = end;
    }
    Some(bytes)
}

/// Whether a batch covers the offsets of lost records. The empty batches that compaction leaves
/// keep their timestamp.
pub fn is_placeholder(batch: &Batch<'_>) -> bool {
    batch.record_count() == 0
        && batch.max_timestamp() == Timestamp::NONE
        && batch.producer_id().0 < 0
}

/// A batch without records that covers `last_offset_delta` + 1 offsets.
pub(crate) fn empty_batch(last_offset_delta: i32) -> Option<Vec<u8>> {
    let mut batch = BatchBuilder::new(BatchOptions::default()).build().ok()?.to_vec();
    let field = batch.get_mut(LAST_OFFSET_DELTA_POSITION..LAST_OFFSET_DELTA_POSITION + 4)?;
    field.copy_from_slice(&last_offset_delta.to_be_bytes());
    patch::stamp(&mut batch, Attributes::default(), Timestamp::NONE);
    Some(batch)
}
