//! Reads an object without its manifest entry. The batches end where the index's magic begins,
//! which no base offset reaches.

use bytes::Bytes;
use milena_cluster::tier::{EpochStart, FoundObject, ObjectId, TierObject};
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::Batch;
use milena_protocol::record::batch::crc32c;
use milena_protocol::record::control::ControlType;
use milena_protocol::record::record::Records;

use super::envelope::{Fields, HEAD_BYTES};
use super::manifest::{PAGE, read_aborted, read_id};
use super::object::{self, INDEX};
use crate::error::TierError;

/// The sizes of a block's entry in the index, and of a frame's checksum.
const BLOCK_ENTRY_BYTES: usize = 36;
const CRC_BYTES: usize = 4;

/// Verifies and describes an object; `None` if it is a page, or has no batch.
pub(crate) fn decode(
    key: &str,
    id: ObjectId,
    bytes: &Bytes,
) -> Result<Option<FoundObject>, TierError> {
    if bytes.starts_with(&PAGE) {
        return Ok(None);
    }
    let entry = TierObject { id, max_timestamp: Timestamp::NONE, ..TierObject::default() };
    let (mut found, mut rest) = (FoundObject { entry, ..FoundObject::default() }, &bytes[..]);
    while !rest.starts_with(&INDEX) {
        let batch;
        (batch, rest) = Batch::parse(rest).map_err(|it| TierError::damaged(key, it.to_string()))?;
        add_batch(&mut found, &batch);
    }
    let sizes = measure_index(rest).ok_or_else(|| TierError::damaged(key, "it is truncated"))?;
    let (index, producers) = rest.split_at(sizes.1);
    (found.entry.block_count, found.entry.index_bytes) = (sizes.0, index.len() as u32);
    let index = object::decode_index(key, &found.entry, &bytes.slice_ref(index))?;
    for block in &index.blocks {
        let records = bytes.get(block.positions.start as usize..block.positions.end as usize);
        if records.map(crc32c) != Some(block.crc) {
            return Err(TierError::damaged(key, "the checksum of a block is wrong"));
        }
    }
    // The records are of use without the producer state.
    if object::decode_producers(key, &bytes.slice_ref(producers)).is_ok() {
        found.entry.producers_bytes = producers.len() as u32;
    }
    found.aborted = index.aborted;
    Ok(Some(found).filter(|found| found.entry.records_bytes > 0))
}

/// The first offset of an object that starts with `head`; `None` if it is a page, or has no batch.
pub(crate) fn first_offset(head: &[u8]) -> Option<Offset> {
    Fields(head).offset().filter(|_| !head.starts_with(&PAGE) && !head.starts_with(&INDEX))
}

/// The number of blocks and the size of the index with which `bytes` start.
fn measure_index(bytes: &[u8]) -> Option<(u32, usize)> {
    let mut fields = Fields(bytes.get(HEAD_BYTES..)?);
    read_id(&mut fields)?;
    let blocks = fields.list(|fields| fields.array::<BLOCK_ENTRY_BYTES>())?;
    fields.list(read_aborted)?;
    fields.array::<CRC_BYTES>()?;
    Some((blocks.len() as u32, bytes.len() - fields.0.len()))
}

fn add_batch(found: &mut FoundObject, batch: &Batch<'_>) {
    let (entry, offset, producer) = (&mut found.entry, batch.base_offset(), batch.producer_id());
    if entry.records_bytes == 0 {
        (entry.base_offset, entry.end_offset) = (offset, offset);
    }
    found.is_sparse |= offset != entry.end_offset
        || batch.record_count().checked_sub(1) != Some(batch.last_offset_delta());
    entry.end_offset = batch.next_offset();
    entry.records_bytes += batch.total_bytes() as u64;
    entry.max_timestamp = entry.max_timestamp.max(batch.max_timestamp());
    let epoch = batch.leader_epoch();
    if epoch.0 >= 0 && found.epochs.last().is_none_or(|known| known.epoch < epoch) {
        found.epochs.push(EpochStart { epoch, start_offset: offset });
    }
    if batch.attributes().is_control() {
        let first = Records::new(batch.records_bytes(), batch.record_count()).next();
        let kind = first.and_then(|record| ControlType::from_key(record.ok()?.key?));
        found.first_markers.entry(producer).or_insert((offset, kind == Some(ControlType::Abort)));
        found.open.remove(&producer);
    } else if batch.attributes().is_transactional() {
        found.open.entry(producer).or_insert(offset);
    }
}
