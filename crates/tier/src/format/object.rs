//! The bytes of an object with records.
//!
//! | part | content |
//! |---|---|
//! | records | batches as in the log, in blocks of at most 1 MiB or one batch |
//! | index | the object's id, its blocks, and every aborted transaction that overlaps it |
//! | producers | optional: the producer state at the object's end |
//!
//! Each block has a checksum, because that of a batch covers neither its offset nor its epoch.

use std::ops::Range;

use bytes::{BufMut as _, Bytes};
use crc_fast::{CrcAlgorithm, Digest};
use milena_cluster::tier::{AbortedRange, ObjectId, TierObject};
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::Batch;

use super::envelope::{self, Magic, put_list};
use super::manifest::{put_aborted, put_id, read_aborted, read_id};
use crate::error::TierError;

/// The size of the records at which an uploader starts the next object.
pub const MAX_OBJECT_BYTES: usize = 64 << 20;
/// A fetch with the clients' default limit gets a whole block.
pub(crate) const BLOCK_BYTES: u64 = 1 << 20;

pub(super) const INDEX: Magic = *b"MLTI";
const PRODUCERS: Magic = *b"MLTS";

#[derive(Clone, Debug, Default)]
pub struct ObjectContent {
    /// The first offset that it covers.
    pub base_offset: Offset,
    /// The end of the offsets that it covers.
    pub end_offset: Offset,
    /// Runs of whole batches in the order of their offsets. They are uploaded without a copy.
    pub records: Vec<Bytes>,
    /// Every aborted transaction with a record or marker in the range, wherever its marker is.
    pub aborted: Vec<AbortedRange>,
    /// The producer state as of `end_offset`, in the format of a producer snapshot.
    pub producers: Option<Bytes>,
}

/// Consecutive batches that are read and verified together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Block {
    pub(crate) positions: Range<u64>,
    /// The offset after its last batch.
    pub(crate) end_offset: Offset,
    pub(crate) max_timestamp: Timestamp,
    pub(crate) crc: u32,
}

#[derive(Debug)]
pub(crate) struct ObjectIndex {
    pub(crate) blocks: Vec<Block>,
    pub(crate) aborted: Vec<AbortedRange>,
}

/// Verifies the batches, and returns the object's manifest entry and its parts. Calls `pause`
/// after each run of batches.
pub(crate) fn encode(
    id: ObjectId,
    content: ObjectContent,
    pause: &mut dyn FnMut(),
) -> Result<(TierObject, Vec<Bytes>), TierError> {
    let blocks = split_into_blocks(&content, pause).map_err(TierError::BadRecords)?;
    let index = envelope::seal(INDEX, |out| {
        put_id(out, id);
        put_list(out, &blocks, |out, block| {
            out.put_u64(block.positions.start);
            out.put_u64(block.positions.end);
            out.put_i64(block.end_offset.0);
            out.put_i64(block.max_timestamp.0);
            out.put_u32(block.crc);
        });
        put_list(out, &content.aborted, put_aborted);
    });
    let producers =
        content.producers.map(|state| envelope::seal(PRODUCERS, |out| out.put_slice(&state)));
    let object = TierObject {
        id,
        base_offset: content.base_offset,
        end_offset: content.end_offset,
        max_timestamp: blocks.iter().map(|it| it.max_timestamp).max().unwrap_or(Timestamp::NONE),
        records_bytes: blocks.last().map_or(0, |block| block.positions.end),
        block_count: blocks.len() as u32,
        index_bytes: index.len() as u32,
        producers_bytes: producers.as_ref().map_or(0, |bytes| bytes.len() as u32),
    };
    let run_bytes: usize = content.records.iter().map(Bytes::len).sum();
    assert_eq!(object.records_bytes, run_bytes as u64, "the index does not follow the records");
    assert!(describe_same_blocks(&object, &blocks), "a reader would reject the index");
    Ok((object, content.records.into_iter().chain([index]).chain(producers).collect()))
}

fn split_into_blocks(
    content: &ObjectContent,
    pause: &mut dyn FnMut(),
) -> Result<Vec<Block>, String> {
    let mut blocks: Vec<Block> = Vec::new();
    let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
    let (mut position, mut next_offset) = (0, content.base_offset);
    for run in &content.records {
        let mut rest = &run[..];
        while !rest.is_empty() {
            let at_offset = |error| format!("at offset {next_offset}: {error}");
            let batch;
            (batch, rest) = Batch::parse(rest).map_err(at_offset)?;
            batch.verify_crc().map_err(at_offset)?;
            // Only the first batch may start earlier: the log start can lie within it.
            let is_in_order = position == 0 || batch.base_offset() >= next_offset;
            if !is_in_order || !(next_offset..content.end_offset).contains(&batch.last_offset()) {
                let (found, end) = (batch.base_offset(), content.end_offset);
                return Err(format!("the batch at offset {found} is not in {next_offset}..{end}"));
            }
            next_offset = batch.next_offset();
            let start = position;
            position += batch.total_bytes() as u64;
            let mut block = match blocks.pop_if(|it| position - it.positions.start <= BLOCK_BYTES) {
                Some(block) => block,
                None => {
                    digest.reset();
                    let max_timestamp = Timestamp::NONE;
                    Block {
                        positions: start..start,
                        end_offset: next_offset,
                        max_timestamp,
                        crc: 0,
                    }
                }
            };
            digest.update(batch.bytes());
            block.crc = digest.finalize() as u32;
            block.positions.end = position;
            block.end_offset = next_offset;
            block.max_timestamp = block.max_timestamp.max(batch.max_timestamp());
            blocks.push(block);
        }
        pause();
    }
    Ok(blocks)
}

pub(crate) fn index_range(object: &TierObject) -> Range<u64> {
    object.records_bytes..object.records_bytes + u64::from(object.index_bytes)
}

pub(crate) fn producers_range(object: &TierObject) -> Range<u64> {
    index_range(object).end..object.total_bytes()
}

pub(crate) fn decode_index(
    key: &str,
    object: &TierObject,
    bytes: &Bytes,
) -> Result<ObjectIndex, TierError> {
    let (id, index) = envelope::decode(INDEX, key, bytes, |fields| {
        let id = read_id(fields)?;
        let blocks = fields.list(|fields| {
            Some(Block {
                positions: fields.u64()?..fields.u64()?,
                end_offset: fields.offset()?,
                max_timestamp: Timestamp(fields.i64()?),
                crc: fields.u32()?,
            })
        })?;
        Some((id, ObjectIndex { blocks, aborted: fields.list(read_aborted)? }))
    })?;
    match id == object.id && describe_same_blocks(object, &index.blocks) {
        true => Ok(index),
        false => Err(TierError::damaged(key, "its index does not match the manifest")),
    }
}

/// Whether a manifest entry and the blocks of an index agree.
fn describe_same_blocks(object: &TierObject, blocks: &[Block]) -> bool {
    let is_inside =
        |it: &Block| !it.positions.is_empty() && it.positions.end <= object.records_bytes;
    blocks.len() == object.block_count as usize && blocks.iter().all(is_inside)
}

pub(crate) fn decode_producers(key: &str, bytes: &Bytes) -> Result<Bytes, TierError> {
    envelope::unseal(PRODUCERS, key, bytes)
}
