//! Encodes the batches that are produced.

use bytes::Bytes;
use milena_protocol::ids::{Sequence, Timestamp};
use milena_protocol::record::builder::{BatchBuilder, BatchOptions};

use super::cluster::DAY_MS;
use super::requests::{Partition, Producer};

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
