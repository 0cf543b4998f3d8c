//! A partition whose record at each offset is known.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use milena_cluster::tier::{
    Change, EpochStart, Fence, Manifest, TierObject, TierPartition, Writer,
};
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp, Uuid};
use milena_protocol::record::{BatchBuilder, BatchOptions};

use crate::error::TierError;
use crate::format::object::ObjectContent;
use crate::read::TierReader;
use crate::store::{MemoryStore, Store};
use crate::writer::TierWriter;

pub(super) const PARTITION: TierPartition =
    TierPartition { topic_id: Uuid::from_u128(1000), index: PartitionIndex(0) };

/// The batch at an offset: one record, whose timestamp is ten times the offset.
pub(super) fn batch(offset: i64, value_bytes: usize) -> Bytes {
    let (base_offset, leader_epoch) = (Offset(offset), LeaderEpoch(0));
    let mut builder =
        BatchBuilder::new(BatchOptions { base_offset, leader_epoch, ..Default::default() });
    builder.append(Timestamp(offset * 10), None, Some(&vec![offset as u8; value_bytes]), &[]);
    builder.build().unwrap()
}

pub(super) fn content(offsets: Range<i64>, value_bytes: usize) -> ObjectContent {
    ObjectContent {
        base_offset: Offset(offsets.start),
        end_offset: Offset(offsets.end),
        records: offsets.map(|offset| batch(offset, value_bytes)).collect(),
        aborted: Vec::new(),
        producers: Some(Bytes::from("producers")),
    }
}

pub(super) fn append_of(object: TierObject) -> Change {
    let epochs = vec![EpochStart { epoch: LeaderEpoch(0), start_offset: Offset::ZERO }];
    Change::Append { objects: vec![object], epochs }
}

pub(super) async fn claim(store: Arc<dyn Store>, epoch: i32) -> Result<TierWriter, TierError> {
    let fence = Fence { incarnation: 0, leader_epoch: LeaderEpoch(epoch) };
    TierWriter::claim(store, PARTITION, "orders", Writer { fence, id: (epoch as u64) << 32 }).await
}

pub(super) async fn append(
    writer: &mut TierWriter,
    content: ObjectContent,
) -> Result<(), TierError> {
    let object = writer.upload(content).await?;
    writer.commit(&append_of(object)).await
}

pub(super) async fn claimed() -> (Arc<MemoryStore>, TierWriter) {
    let store = Arc::new(MemoryStore::default());
    (store.clone(), claim(store, 0).await.unwrap())
}

pub(super) async fn read_all(
    reader: &TierReader,
    manifest: &Manifest,
) -> Result<Vec<u8>, TierError> {
    let (mut bytes, mut offset) = (Vec::new(), manifest.log_start);
    while let Some(slice) = reader.read(manifest, offset, 1 << 20).await? {
        bytes.extend_from_slice(&slice.records);
        offset = slice.end_offset;
    }
    Ok(bytes)
}
