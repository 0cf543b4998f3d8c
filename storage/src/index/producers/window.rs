//! The full producer state of a log, stored in a file that accompanies the tail mark.
//!
//! Kafka's snapshot has only a producer's last batch, so a process that starts from one would not
//! recognise a retry of an older batch, although the client may resend all five. This file has all
//! five. It is named `<offset>.producers`, describes the log up to that offset, is never synced,
//! and is trusted only together with a tail mark at its offset. All big-endian:
//!
//! | size | field |
//! |---|---|
//! | 2 | version 1 |
//! | 4 | CRC-32 (IEEE) of what follows |
//! | 4 | number of producers |
//!
//! then for each producer
//!
//! | size | field |
//! |---|---|
//! | 8 | producer id |
//! | 2 | epoch |
//! | 8 | timestamp of its last write |
//! | 4 | coordinator epoch |
//! | 8 | first offset of the open transaction, −1 for none |
//! | 1 | number of batches |
//! | 24 each | last sequence i32, last offset i64, offset delta i32, timestamp i64; oldest first |

use milena_protocol::ids::{Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

use super::entry::{ProducerStateEntry, RETAINED_BATCHES};
use super::{ProducerBatch, ProducerStateManager, SnapshotFieldReader};
use crate::producer_budget::ProducerAccount;

const VERSION: i16 = 1;
const HEADER_BYTES: usize = 10;
const PRODUCER_BYTES: usize = 31;
const BATCH_BYTES: usize = 24;

/// Encodes the file.
pub(crate) fn encode(producers: &ProducerStateManager) -> Vec<u8> {
    let count = u32::try_from(producers.by_id.len()).unwrap_or(u32::MAX);
    let batches: usize = producers.by_id.values().map(|it| usize::from(it.batch_count())).sum();
    let mut bytes =
        Vec::with_capacity(HEADER_BYTES + producers.len() * PRODUCER_BYTES + batches * BATCH_BYTES);
    bytes.extend_from_slice(&VERSION.to_be_bytes());
    bytes.extend_from_slice(&[0; 4]);
    bytes.extend_from_slice(&count.to_be_bytes());
    for (producer_id, producer) in &producers.by_id {
        let start = producer.transaction_start().unwrap_or(Offset::NONE);
        bytes.extend_from_slice(&producer_id.0.to_be_bytes());
        bytes.extend_from_slice(&producer.epoch.0.to_be_bytes());
        bytes.extend_from_slice(&producer.last_timestamp().0.to_be_bytes());
        bytes.extend_from_slice(&producer.coordinator_epoch().to_be_bytes());
        bytes.extend_from_slice(&start.0.to_be_bytes());
        bytes.push(producer.batch_count());
        for batch in producer.batches() {
            bytes.extend_from_slice(&batch.last_sequence.0.to_be_bytes());
            bytes.extend_from_slice(&batch.last_offset.0.to_be_bytes());
            bytes.extend_from_slice(&batch.offset_delta.to_be_bytes());
            bytes.extend_from_slice(&batch.timestamp.0.to_be_bytes());
        }
    }
    let checksum = crc32fast::hash(bytes.get(6..).unwrap_or_default());
    if let Some(field) = bytes.get_mut(2..6) {
        field.copy_from_slice(&checksum.to_be_bytes());
    }
    bytes
}

/// Decodes the file, or returns `None` if it is damaged.
pub(crate) fn decode(bytes: &[u8], account: ProducerAccount) -> Option<ProducerStateManager> {
    let mut fields = SnapshotFieldReader(bytes);
    if i16::from_be_bytes(fields.take()?) != VERSION
        || u32::from_be_bytes(fields.take()?) != crc32fast::hash(fields.0)
    {
        return None;
    }
    let count = u32::from_be_bytes(fields.take()?);
    let mut producers = ProducerStateManager::new(account);
    for _ in 0..count {
        let (producer_id, producer) = decode_producer(&mut fields)?;
        producers.insert(producer_id, producer);
    }
    fields.0.is_empty().then_some(producers)
}

fn decode_producer(
    fields: &mut SnapshotFieldReader<'_>,
) -> Option<(ProducerId, ProducerStateEntry)> {
    let producer_id = ProducerId(i64::from_be_bytes(fields.take()?));
    let mut producer = ProducerStateEntry::new(ProducerEpoch(i16::from_be_bytes(fields.take()?)));
    let last_timestamp = Timestamp(i64::from_be_bytes(fields.take()?));
    producer.set_coordinator_epoch(i32::from_be_bytes(fields.take()?));
    producer.set_transaction_start(Offset(i64::from_be_bytes(fields.take()?)));
    let [count] = fields.take()?;
    if usize::from(count) > RETAINED_BATCHES {
        return None;
    }
    for _ in 0..count {
        producer.remember(ProducerBatch {
            last_sequence: Sequence(i32::from_be_bytes(fields.take()?)),
            last_offset: Offset(i64::from_be_bytes(fields.take()?)),
            offset_delta: i32::from_be_bytes(fields.take()?),
            timestamp: Timestamp(i64::from_be_bytes(fields.take()?)),
        });
    }
    producer.set_last_timestamp(last_timestamp);
    Some((producer_id, producer))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::index::producers::ProducerWrite;

    /// Retries of all five batches must be recognised after a restart, and a damaged file must be
    /// rejected.
    #[test]
    fn all_of_the_window_comes_back() {
        let mut producers = ProducerStateManager::default();
        let write = |producer, sequence, is_transactional| ProducerWrite {
            producer_id: ProducerId(producer),
            producer_epoch: ProducerEpoch(2),
            base_sequence: Sequence(sequence),
            base_offset: Offset(i64::from(sequence) + producer * 100),
            last_offset_delta: 0,
            timestamp: Timestamp(77),
            is_transactional,
            received_at: Timestamp(0),
        };
        for sequence in 0..8 {
            producers.record_append(&write(1, sequence, false));
        }
        producers.record_append(&write(2, 0, true));
        let bytes = encode(&producers);
        assert_eq!(bytes.len(), HEADER_BYTES + 2 * PRODUCER_BYTES + 6 * BATCH_BYTES);
        let back = decode(&bytes, ProducerAccount::default()).unwrap();
        assert_eq!(back.active(), producers.active());
        assert_eq!(back.first_open_offset(), Some(Offset(200)));
        for sequence in 3..8 {
            let retry = back.check(&write(1, sequence, false)).unwrap();
            assert_eq!(retry.unwrap().first_offset(), Offset(100 + i64::from(sequence)));
        }
        assert!(back.check(&write(1, 2, false)).is_err());
        for bit in 0..bytes.len() * 8 {
            let mut bytes = bytes.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(&bytes, ProducerAccount::default()).is_none(), "bit {bit}");
        }
    }
}
