//! Helpers for keyed logs, their transactions, and the consumer's view of them.

use std::collections::{BTreeMap, HashSet};

use milena_protocol::ids::{Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use milena_protocol::record::batch::Batch;
use milena_protocol::record::builder::{BatchBuilder, BatchOptions};
use milena_protocol::record::compression::{Compression, decompress};
use milena_protocol::record::control::{ControlType, end_transaction_marker};
use milena_protocol::record::rebuild::timestamp_of;
use milena_protocol::record::record::Records;
use milena_protocol::record::run::Batches;
use milena_storage::{
    AppendContext, AppendInfo, AppendOrigin, Log, LogCleanupPolicy, LogConfig, ReadLimit,
};

use super::{NOW, context};

/// A key and a value; no value is a tombstone.
pub type Pair = (Vec<u8>, Option<Vec<u8>>);

/// A record read from a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    pub offset: i64,
    pub timestamp: i64,
    pub pair: Pair,
}

/// The producer settings of a batch.
#[derive(Clone, Copy, Debug, Default)]
pub struct Writer {
    pub producer: i64,
    pub epoch: i16,
    pub sequence: i32,
    pub is_transactional: bool,
    pub compression: Compression,
}

pub const NO_PRODUCER: Writer = Writer {
    producer: -1,
    epoch: -1,
    sequence: -1,
    is_transactional: false,
    compression: Compression::None,
};

/// A transactional producer in its first epoch.
pub fn in_transaction(producer: i64, sequence: i32) -> Writer {
    Writer { producer, epoch: 0, sequence, is_transactional: true, ..NO_PRODUCER }
}

pub fn compacted() -> LogConfig {
    LogConfig {
        cleanup: LogCleanupPolicy { delete: false, compact: true },
        segment_bytes: 2048,
        index_interval_bytes: 200,
        file_delete_delay_ms: 0,
        retention_ms: -1,
        min_cleanable_dirty_ratio: 0.0,
        delete_retention_ms: 1000,
        ..LogConfig::default()
    }
}

pub fn pair(key: &str, value: Option<&str>) -> Pair {
    (key.as_bytes().to_vec(), value.map(|value| value.as_bytes().to_vec()))
}

pub fn keyed_batch(writer: Writer, at: Timestamp, pairs: &[Pair]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchOptions {
        producer_id: ProducerId(writer.producer),
        producer_epoch: ProducerEpoch(writer.epoch),
        base_sequence: Sequence(writer.sequence),
        is_transactional: writer.is_transactional,
        compression: writer.compression,
        ..BatchOptions::default()
    });
    for (index, (key, value)) in pairs.iter().enumerate() {
        let at = Timestamp(at.0 + index as i64 % 3);
        builder.append(at, Some(key), value.as_deref(), &[("h", Some(b"v"))]);
    }
    builder.build().unwrap().to_vec()
}

/// Appends and commits.
pub fn write(log: &mut Log, writer: Writer, pairs: &[Pair]) -> AppendInfo {
    let appended = log.append_as_leader(&keyed_batch(writer, NOW, pairs), context(0)).unwrap();
    log.update_high_watermark(log.log_end_offset());
    appended
}

/// Ends a producer's transaction.
pub fn end(log: &mut Log, producer: i64, epoch: i16, marker: ControlType) -> AppendInfo {
    let marker =
        end_transaction_marker(marker, ProducerId(producer), ProducerEpoch(epoch), 0, NOW).unwrap();
    let context = AppendContext { origin: AppendOrigin::Coordinator, ..context(0) };
    let appended = log.append_as_leader(&marker, context).unwrap();
    log.update_high_watermark(log.log_end_offset());
    appended
}

#[expect(clippy::disallowed_methods, reason = "a consumer of the log, not a node")]
fn records_of(batch: &Batch<'_>, from: Offset, found: &mut Vec<Found>) {
    let mut plain = Vec::new();
    let codec = batch.attributes().codec().unwrap();
    decompress(codec, batch.records_bytes(), 1 << 26, &mut plain).unwrap();
    let mut records = Records::new(&plain, batch.record_count());
    for record in &mut records {
        let record = record.unwrap();
        let offset = batch.base_offset().plus(i64::from(record.offset_delta));
        assert!(offset <= batch.last_offset());
        assert_eq!(record.header_count(), 1, "headers stay");
        if offset >= from {
            let key = record.key.unwrap_or_default().to_vec();
            found.push(Found {
                offset: offset.0,
                timestamp: timestamp_of(batch, &record).0,
                pair: (key, record.value.map(<[u8]>::to_vec)),
            });
        }
    }
    assert!(!records.has_rest());
}

/// Reads like a consumer from `from` on, `max_bytes` at a time, returning either committed records
/// or all. An empty batch also advances the position.
pub fn consume(log: &Log, from: Offset, max_bytes: usize, committed_only: bool) -> Vec<Found> {
    let reader = log.reader();
    let offsets = reader.offsets();
    let open = log.first_open_transaction_offset();
    let stable = open.map_or(offsets.high_watermark, |open| open.min(offsets.high_watermark));
    let upper = if committed_only { stable } else { offsets.log_end_offset };
    let mut found = Vec::new();
    let mut at = from.max(offsets.log_start_offset);
    while at < upper {
        let limit = ReadLimit::new(upper, max_bytes);
        let slice = reader.read(at, limit).unwrap();
        let mut aborted = reader.aborted_in(&slice, upper).unwrap();
        aborted.sort_by_key(|transaction| transaction.first_offset);
        let mut aborted = aborted.into_iter().peekable();
        let mut aborting = HashSet::new();
        let before = at;
        for batch in Batches::new(&slice.records) {
            batch.verify_crc().unwrap();
            while let Some(next) = aborted.next_if(|next| next.first_offset <= batch.last_offset())
            {
                aborting.insert(next.producer_id);
            }
            let attributes = batch.attributes();
            if attributes.is_control() {
                if is_abort(&batch) {
                    aborting.remove(&batch.producer_id());
                }
            } else if !committed_only
                || !attributes.is_transactional()
                || !aborting.contains(&batch.producer_id())
            {
                records_of(&batch, at, &mut found);
            }
            at = at.max(batch.next_offset());
        }
        assert!(at > before, "a consumer would stay at {at}");
    }
    found
}

/// Reads below `upper`, `max_bytes` at a time, like the many consumers that advance only by the
/// records they receive. Empty batches count as an empty response.
pub fn consume_by_records(log: &Log, from: Offset, max_bytes: usize, upper: Offset) -> Vec<Found> {
    let reader = log.reader();
    let (mut found, mut at) = (Vec::new(), from.max(log.log_start_offset()));
    loop {
        let limit = ReadLimit { skips_empty: true, ..ReadLimit::new(upper, max_bytes) };
        let slice = reader.read(at, limit).unwrap();
        let batches: Vec<Batch<'_>> = Batches::new(&slice.records).collect();
        let has_empty = batches.iter().any(|batch| batch.record_count() == 0);
        assert!(!has_empty || batches.len() == 1, "an empty batch among others at {at}");
        let before = at;
        for batch in &batches {
            batch.verify_crc().unwrap();
            if batch.attributes().is_control() {
                let has_record = batch.record_count() > 0 && batch.last_offset() >= at;
                at = if has_record { batch.next_offset() } else { at };
                continue;
            }
            records_of(batch, at, &mut found);
            at = found.last().map_or(at, |last| at.max(Offset(last.offset + 1)));
        }
        if at == before {
            return found;
        }
    }
}

fn is_abort(batch: &Batch<'_>) -> bool {
    let record = Records::new(batch.records_bytes(), batch.record_count()).next();
    let key = record.and_then(|record| record.unwrap().key);
    key.and_then(ControlType::from_key) == Some(ControlType::Abort)
}

/// Every batch of a log.
pub fn batches(log: &Log) -> Vec<Vec<u8>> {
    let reader = log.reader();
    let offsets = reader.offsets();
    let (mut found, mut at) = (Vec::new(), offsets.log_start_offset);
    while at < offsets.log_end_offset {
        let slice = reader.read(at, ReadLimit::new(offsets.log_end_offset, 1 << 20)).unwrap();
        for batch in Batches::new(&slice.records) {
            found.push(batch.bytes().to_vec());
            at = batch.next_offset();
        }
    }
    found
}

/// The state of a consumer that has applied every record.
pub fn table(records: &[Found]) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let mut table = BTreeMap::new();
    for Found { pair: (key, value), .. } in records {
        match value {
            Some(value) => table.insert(key.clone(), value.clone()),
            None => table.remove(key),
        };
    }
    table
}

/// Producer, epoch, last sequence and open transaction of each.
pub fn producer_states(log: &Log) -> Vec<(i64, i16, i32, Option<Offset>)> {
    Vec::from_iter(log.producers().into_iter().map(|it| {
        (it.producer_id.0, it.producer_epoch.0, it.last_sequence.0, it.transaction_start_offset)
    }))
}
