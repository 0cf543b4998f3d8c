//! The bytes of a manifest and of its pages. The fields are in the order in which they are written.

use bytes::{BufMut as _, Bytes};
use milena_cluster::tier::{
    AbortedRange, EpochStart, Fence, Manifest, ManifestPage, ObjectId, TierObject, TierPartition,
};
use milena_protocol::ids::{LeaderEpoch, PartitionIndex, ProducerId, Timestamp, Uuid};

use super::envelope::{self, Fields, Magic, put_bytes, put_list};
use crate::error::TierError;

const MANIFEST: Magic = *b"MLTM";
pub(super) const PAGE: Magic = *b"MLTP";
/// Far more than any object holds. The limit keeps sums of sizes from overflowing.
const MAX_RECORDS_BYTES: u64 = 1 << 36;

pub(crate) fn encode(manifest: &Manifest) -> Bytes {
    envelope::seal(MANIFEST, |out| {
        out.put_slice(&manifest.partition.topic_id.0);
        out.put_i32(manifest.partition.index.0);
        put_bytes(out, manifest.topic.as_bytes());
        out.put_u64(manifest.sequence);
        out.put_u32(manifest.fence.incarnation);
        out.put_i32(manifest.fence.leader_epoch.0);
        out.put_u64(manifest.writer_id);
        out.put_u64(manifest.generation);
        out.put_i64(manifest.log_start.0);
        out.put_i64(manifest.end_offset.0);
        out.put_i64(manifest.compacted_end.0);
        put_list(out, &manifest.epochs, |out, entry| {
            out.put_i32(entry.epoch.0);
            out.put_i64(entry.start_offset.0);
        });
        put_list(out, &manifest.aborted, put_aborted);
        put_list(out, &manifest.pages, |out, page| {
            put_id(out, page.id);
            out.put_i64(page.end_offset.0);
        });
        put_list(out, manifest.unpaged_objects(), put_object);
    })
}

/// Decodes a manifest, whose `objects` then lack the entries of its pages.
pub(crate) fn decode(key: &str, bytes: &Bytes) -> Result<Manifest, TierError> {
    envelope::decode(MANIFEST, key, bytes, |fields| {
        Some(Manifest {
            partition: TierPartition {
                topic_id: Uuid(fields.array()?),
                index: PartitionIndex(fields.i32()?),
            },
            topic: fields.string()?,
            sequence: fields.u64()?,
            fence: Fence { incarnation: fields.u32()?, leader_epoch: LeaderEpoch(fields.i32()?) },
            writer_id: fields.u64()?,
            generation: fields.u64()?,
            log_start: fields.offset()?,
            end_offset: fields.offset()?,
            compacted_end: fields.offset()?,
            epochs: fields.list(|fields| {
                Some(EpochStart {
                    epoch: LeaderEpoch(fields.i32()?),
                    start_offset: fields.offset()?,
                })
            })?,
            aborted: fields.list(read_aborted)?,
            pages: fields.list(|fields| {
                Some(ManifestPage { id: read_id(fields)?, end_offset: fields.offset()? })
            })?,
            objects: fields.list(read_object)?,
        })
    })
}

pub(crate) fn encode_page(objects: &[TierObject]) -> Bytes {
    envelope::seal(PAGE, |out| put_list(out, objects, put_object))
}

pub(crate) fn decode_page(key: &str, bytes: &Bytes) -> Result<Vec<TierObject>, TierError> {
    envelope::decode(PAGE, key, bytes, |fields| fields.list(read_object))
}

pub(super) fn put_id(out: &mut Vec<u8>, id: ObjectId) {
    out.put_u64(id.generation);
    out.put_u64(id.nonce);
}

pub(super) fn read_id(fields: &mut Fields<'_>) -> Option<ObjectId> {
    Some(ObjectId { generation: fields.u64()?, nonce: fields.u64()? })
}

pub(super) fn put_aborted(out: &mut Vec<u8>, transaction: &AbortedRange) {
    out.put_i64(transaction.producer_id.0);
    out.put_i64(transaction.first_offset.0);
    out.put_i64(transaction.last_offset.0);
}

pub(super) fn read_aborted(fields: &mut Fields<'_>) -> Option<AbortedRange> {
    Some(AbortedRange {
        producer_id: ProducerId(fields.i64()?),
        first_offset: fields.offset()?,
        last_offset: fields.offset()?,
    })
}

fn put_object(out: &mut Vec<u8>, object: &TierObject) {
    put_id(out, object.id);
    out.put_i64(object.base_offset.0);
    out.put_i64(object.end_offset.0);
    out.put_i64(object.max_timestamp.0);
    out.put_u64(object.records_bytes);
    out.put_u32(object.block_count);
    out.put_u32(object.index_bytes);
    out.put_u32(object.producers_bytes);
}

fn read_object(fields: &mut Fields<'_>) -> Option<TierObject> {
    Some(TierObject {
        id: read_id(fields)?,
        base_offset: fields.offset()?,
        end_offset: fields.offset()?,
        max_timestamp: Timestamp(fields.i64()?),
        records_bytes: fields.u64().filter(|bytes| *bytes <= MAX_RECORDS_BYTES)?,
        block_count: fields.u32()?,
        index_bytes: fields.u32()?,
        producers_bytes: fields.u32()?,
    })
}
