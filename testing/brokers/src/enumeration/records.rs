//! Encodes the batches that are produced, and decodes those that are fetched.

use bytes::Bytes;
use milena_protocol::api::fetch::FetchPartitionResponse;
use milena_protocol::ids::{Sequence, Timestamp};
use milena_protocol::record::builder::{BatchBuilder, BatchOptions};
use milena_protocol::record::record::Records;
use milena_protocol::record::run::Batches;

use super::cluster::DAY_MS;
use super::requests::{Partition, Producer};
use crate::check::{RecordKind, kind};

/// A batch that is the same in every partition but for its values.
#[derive(Clone, Copy, Debug)]
pub(super) struct SentBatch {
    pub(super) base_offset: i64,
    /// The producer as it was before the batch.
    pub(super) producer: Producer,
    pub(super) day: i64,
    /// One record for each letter. A capital letter is a tombstone.
    pub(super) keys: &'static str,
}

impl SentBatch {
    pub(super) fn end_offset(&self) -> i64 {
        self.base_offset + self.keys.len() as i64
    }

    pub(super) fn encode(&self, partition: Partition) -> Bytes {
        let mut builder = BatchBuilder::new(BatchOptions {
            producer_id: self.producer.id,
            producer_epoch: self.producer.epoch,
            base_sequence: Sequence(self.producer.next_sequence),
            is_transactional: self.producer.transactional_id.is_some(),
            ..BatchOptions::default()
        });
        for (offset, key) in (self.base_offset..).zip(self.keys.bytes()) {
            let value = key.is_ascii_lowercase().then(|| value_at(partition, offset));
            let timestamp = Timestamp(self.day * i64::from(DAY_MS) + offset);
            builder.append(timestamp, Some(&[key.to_ascii_lowercase()]), value.as_deref(), &[]);
        }
        builder.build().expect("the batch is not compressed")
    }
}

/// Returns the value that belongs at an offset. Its size spreads a segment over three sectors.
pub(super) fn value_at(partition: Partition, offset: i64) -> Vec<u8> {
    format!("{:.<50}", format!("{partition}@{offset}")).into_bytes()
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) offset: i64,
    pub(super) leader_epoch: i32,
    pub(crate) kind: RecordKind,
    pub(crate) key: Vec<u8>,
    pub(crate) value: Vec<u8>,
}

impl Record {
    pub(super) fn is_marker(&self) -> bool {
        matches!(self.kind, RecordKind::Marker { .. })
    }
}

pub(crate) fn batches_of(response: &FetchPartitionResponse) -> Batches<'_> {
    Batches::new(response.records.as_ref().map_or(&[][..], |records| &records.0[..]))
}

/// Decodes the records of a response, markers included.
pub(crate) fn records_of(response: &FetchPartitionResponse) -> Result<Vec<Record>, String> {
    let mut records = Vec::new();
    for batch in batches_of(response) {
        let damaged = |error: &dyn std::error::Error| {
            format!("returns a damaged batch at {}: {error}", batch.base_offset())
        };
        batch.verify_crc().map_err(|error| damaged(&error))?;
        for record in Records::new(batch.records_bytes(), batch.record_count()) {
            let record = record.map_err(|error| damaged(&error))?;
            records.push(Record {
                offset: batch.base_offset().0 + i64::from(record.offset_delta),
                leader_epoch: batch.leader_epoch().0,
                kind: kind(&batch, record.key),
                key: record.key.unwrap_or_default().to_vec(),
                value: record.value.unwrap_or_default().to_vec(),
            });
        }
    }
    Ok(records)
}
