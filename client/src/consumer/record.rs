//! Consumed records, and how they are decoded from a partition's bytes.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use milena_protocol::api::fetch::{FetchAbortedTransaction, FetchPartitionResponse};
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, ProducerId, Timestamp};
use milena_protocol::record::batch::{BatchError, TimestampType};
use milena_protocol::record::compression::decompress;
use milena_protocol::record::control::ControlType;
use milena_protocol::record::record::Records;
use milena_protocol::record::run::{Batches, Tail};
use milena_protocol::record::{Batch, Compression};

use super::options::ConsumerOptions;
use super::place::{Ends, Key};
use crate::offsets::Isolation;

/// Empty records and headers take twenty times more memory than they have bytes. Those of a
/// compressed batch may take this multiple of `max_batch_bytes`.
const MAX_OVERHEAD: usize = 4;
const HEADER_BYTES: usize = size_of::<(String, Option<Bytes>)>();
const TOO_MANY: &str = "it has too many records or headers for max_batch_bytes";

/// Where a record's timestamp comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampKind {
    /// The producer set it (`CreateTime`).
    Created,
    /// The broker set it on append (`LogAppendTime`).
    Appended,
}

/// A consumed record.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConsumedRecord {
    /// The topic name.
    pub topic: Arc<str>,
    /// The partition index.
    pub partition: PartitionIndex,
    /// The record's offset in the partition.
    pub offset: Offset,
    /// The epoch of the leader that appended it.
    pub leader_epoch: LeaderEpoch,
    /// The record's timestamp, whose source is `timestamp_kind`.
    pub timestamp: Timestamp,
    /// Where the timestamp comes from.
    pub timestamp_kind: TimestampKind,
    /// The key, if the record has one.
    pub key: Option<Bytes>,
    /// The value; `None` is a tombstone.
    pub value: Option<Bytes>,
    /// The headers, in order.
    pub headers: Vec<(String, Option<Bytes>)>,
}

impl ConsumedRecord {
    /// Creates a record without key, value, headers, timestamp or leader epoch, as for a test.
    pub fn new(topic: impl Into<Arc<str>>, partition: PartitionIndex, offset: Offset) -> Self {
        Self {
            topic: topic.into(),
            partition,
            offset,
            leader_epoch: LeaderEpoch::NONE,
            timestamp: Timestamp::NONE,
            timestamp_kind: TimestampKind::Created,
            key: None,
            value: None,
            headers: Vec::new(),
        }
    }

    pub(super) fn is_of(&self, key: &Key) -> bool {
        self.topic == key.0 && self.partition == key.1
    }
}

/// The part of a fetch response for one partition.
#[derive(Debug)]
pub(super) struct FetchedPartition {
    pub records: Vec<ConsumedRecord>,
    /// The offset to fetch next.
    pub next: Offset,
    /// The leader epoch of the last batch, if there is one.
    pub last_epoch: Option<LeaderEpoch>,
    /// The offset from which the leader has other records than those that were read (KIP-320).
    pub diverges_at: Option<Offset>,
    pub ends: Ends,
    /// The offsets of the batches among `records` that were written in transactions.
    pub transactional: Vec<Range<Offset>>,
}

/// Like [`read`], for a caller that takes an offset without a record for a gap.
///
/// # Errors
/// If any batch is unreadable.
pub(crate) fn read_records(
    key: &Key,
    from: Offset,
    response: &FetchPartitionResponse,
    options: &ConsumerOptions,
) -> Result<Vec<ConsumedRecord>, String> {
    read_batches(key, from, response, options, true).map(|read| read.records)
}

/// Decodes the records from offset `from` on. Records before an unreadable batch are returned
/// first; the next fetch starts at that batch and returns the error. It also leaves batches to the
/// next fetch once it has decompressed `max_batch_bytes`.
///
/// # Errors
/// If the first batch is unreadable: its offset and what is wrong.
pub(super) fn read(
    key: &Key,
    from: Offset,
    response: &FetchPartitionResponse,
    options: &ConsumerOptions,
) -> Result<FetchedPartition, String> {
    read_batches(key, from, response, options, false)
}

fn read_batches(
    key: &Key,
    from: Offset,
    response: &FetchPartitionResponse,
    options: &ConsumerOptions,
    needs_all: bool,
) -> Result<FetchedPartition, String> {
    let bytes = response.records.as_ref().map(|records| records.0.clone()).unwrap_or_default();
    let mut aborted = AbortedProducers::new(response, options.isolation);
    let records = Vec::with_capacity(expected_records(&bytes));
    let mut reading = RecordCollector { key, from, options, records, decompressed_bytes: 0 };
    let (mut next, mut last_epoch, mut transactional) = (from, None, Vec::new());
    let mut batches = Batches::new(&bytes);
    for batch in batches.by_ref() {
        let records = reading.records.len();
        if let Err(why) = reading.add_verified_batch(&bytes, &batch, &mut aborted) {
            reading.records.truncate(records);
            if next == from || needs_all {
                return Err(format!("the batch at offset {}: {why}", batch.base_offset()));
            }
            break;
        }
        if batch.attributes().is_transactional() && reading.records.len() > records {
            transactional.push(batch.base_offset()..batch.next_offset());
        }
        next = next.max(batch.next_offset());
        last_epoch = Some(batch.leader_epoch());
        if reading.decompressed_bytes > options.max_batch_bytes && next > from && !needs_all {
            break;
        }
    }
    if next == from
        && let Some(why) = no_batch(batches.tail())
    {
        return Err(format!("at offset {from}: {why}"));
    }
    let ends = Ends {
        log_start_offset: response.log_start_offset,
        high_watermark: response.high_watermark,
        last_stable_offset: response.last_stable_offset,
    };
    let diverges_at = Some(response.diverging_epoch.end_offset).filter(|end| *end >= Offset::ZERO);
    let records = reading.records;
    Ok(FetchedPartition { records, next, last_epoch, diverges_at, ends, transactional })
}

/// Returns the number of records that the batches declare, but no more than their bytes can hold
/// without compression.
fn expected_records(bytes: &[u8]) -> usize {
    const MIN_RECORD_BYTES: usize = 7;
    let count = |batch: Batch<'_>| {
        let declared = usize::try_from(batch.record_count()).unwrap_or(0);
        declared.min(batch.records_bytes().len() / MIN_RECORD_BYTES)
    };
    Batches::new(bytes).map(count).sum()
}

/// Describes what is wrong with the bytes after the last complete batch; `None` if there are none.
fn no_batch(tail: Tail) -> Option<String> {
    match tail {
        Tail::Clean => None,
        // A broker returns the first batch whole, however large it is (KIP-74).
        Tail::Partial => Some("the broker returned part of a batch".to_owned()),
        Tail::Zero => Some("the broker returned zeros".to_owned()),
        Tail::Corrupt(BatchError::BadMagic(magic @ (0 | 1))) => Some(format!(
            "the records have message format {magic}, from before Kafka 0.11; only format 2 is \
             supported"
        )),
        Tail::Corrupt(error) => Some(error.to_string()),
    }
}

struct RecordCollector<'a> {
    key: &'a Key,
    from: Offset,
    options: &'a ConsumerOptions,
    records: Vec<ConsumedRecord>,
    /// The memory that the records of compressed batches take.
    decompressed_bytes: usize,
}

impl RecordCollector<'_> {
    /// Verifies a batch and adds its records, unless they are filtered out.
    fn add_verified_batch(
        &mut self,
        response: &Bytes,
        batch: &Batch<'_>,
        aborted: &mut AbortedProducers,
    ) -> Result<(), String> {
        if self.options.verify {
            batch.verify_crc().map_err(|error| error.to_string())?;
        }
        if aborted.is_filtered(batch) { Ok(()) } else { self.add_batch(response, batch) }
    }

    /// Adds a batch's records. Keys and values share the memory of the response, or of the batch's
    /// decompressed bytes.
    fn add_batch(&mut self, response: &Bytes, batch: &Batch<'_>) -> Result<(), String> {
        let codec = batch.attributes().codec().ok_or("it has an unknown codec")?;
        let mut max_headers = usize::MAX;
        let plain = if codec == Compression::None {
            response.slice_ref(batch.records_bytes())
        } else {
            let mut out = Vec::new();
            let limit = self.options.max_batch_bytes;
            decompress(codec, batch.records_bytes(), limit, &mut out)
                .map_err(|error| error.to_string())?;
            let count = usize::try_from(batch.record_count()).unwrap_or(0);
            let record_bytes = count.saturating_mul(size_of::<ConsumedRecord>());
            let left = limit.saturating_mul(MAX_OVERHEAD).checked_sub(record_bytes);
            max_headers = left.ok_or(TOO_MANY)? / HEADER_BYTES;
            self.decompressed_bytes += out.len() + record_bytes;
            Bytes::from(out)
        };
        let appended = batch.attributes().timestamp_type() == TimestampType::LogAppendTime;
        for record in Records::new(&plain, batch.record_count()) {
            let record = record.map_err(|error| error.to_string())?;
            let offset = batch.base_offset().plus(i64::from(record.offset_delta));
            if offset < self.from {
                continue;
            }
            let share = |bytes: Option<&[u8]>| bytes.map(|bytes| plain.slice_ref(bytes));
            let mut headers = Vec::new();
            // Most records have none, and the iterator is not inlined.
            if record.header_count() > 0 {
                let count = record.header_count() as usize;
                max_headers = max_headers.checked_sub(count).ok_or(TOO_MANY)?;
                if codec != Compression::None {
                    self.decompressed_bytes += count * HEADER_BYTES;
                }
                for header in record.headers() {
                    let (name, value) = header.map_err(|error| error.to_string())?;
                    headers.push((name.into_owned(), share(value)));
                }
            }
            let created = batch.base_timestamp().0.saturating_add(record.timestamp_delta);
            self.records.push(ConsumedRecord {
                topic: Arc::clone(&self.key.0),
                partition: self.key.1,
                offset,
                leader_epoch: batch.leader_epoch(),
                timestamp: if appended { batch.max_timestamp() } else { Timestamp(created) },
                timestamp_kind: if appended {
                    TimestampKind::Appended
                } else {
                    TimestampKind::Created
                },
                key: share(record.key),
                value: share(record.value),
                headers,
            });
        }
        Ok(())
    }
}

/// The producers with an aborted transaction at the current offset.
pub(crate) struct AbortedProducers {
    /// Aborted transactions that begin later, sorted by first offset in descending order.
    ahead: Vec<FetchAbortedTransaction>,
    open: BTreeSet<ProducerId>,
}

impl AbortedProducers {
    pub(crate) fn new(response: &FetchPartitionResponse, isolation: Isolation) -> Self {
        let mut ahead = match isolation {
            Isolation::ReadCommitted => response.aborted_transactions.clone().unwrap_or_default(),
            Isolation::ReadUncommitted => Vec::new(),
        };
        ahead.sort_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
        Self { ahead, open: BTreeSet::new() }
    }

    /// Returns whether a batch's records are filtered out. Must be called for every batch, in
    /// order.
    pub(crate) fn is_filtered(&mut self, batch: &Batch<'_>) -> bool {
        while self.ahead.last().is_some_and(|one| one.first_offset <= batch.last_offset()) {
            self.open.extend(self.ahead.pop().map(|one| one.producer_id));
        }
        let attributes = batch.attributes();
        if attributes.is_control() {
            if is_abort(batch) {
                self.open.remove(&batch.producer_id());
            }
            return true;
        }
        attributes.is_transactional() && self.open.contains(&batch.producer_id())
    }
}

/// Returns whether a control batch is an abort marker.
pub(crate) fn is_abort(batch: &Batch<'_>) -> bool {
    let first = Records::new(batch.records_bytes(), batch.record_count()).next();
    let key = first.and_then(Result::ok).and_then(|record| record.key);
    key.and_then(ControlType::from_key) == Some(ControlType::Abort)
}

#[cfg(test)]
mod tests {
    use milena_protocol::codec::Records as RecordBytes;
    use milena_protocol::ids::ProducerEpoch;
    use milena_protocol::record::control::end_transaction_marker;
    use milena_protocol::record::{BatchBuilder, BatchOptions};

    use super::*;

    fn batch(base: i64, producer: i64, transactional: bool, values: &[&str]) -> Bytes {
        let mut builder = BatchBuilder::new(BatchOptions {
            base_offset: Offset(base),
            producer_id: ProducerId(producer),
            producer_epoch: ProducerEpoch(0),
            is_transactional: transactional,
            compression: if base % 2 == 0 { Compression::Lz4 } else { Compression::None },
            ..BatchOptions::default()
        });
        for value in values {
            builder.append(Timestamp(5), None, Some(value.as_bytes()), &[("h", None)]);
        }
        builder.build().expect("there is such a codec")
    }

    fn respond(batches: &[Bytes], aborted: &[(i64, i64)]) -> FetchPartitionResponse {
        let aborted = aborted.iter().map(|(producer, first)| FetchAbortedTransaction {
            producer_id: ProducerId(*producer),
            first_offset: Offset(*first),
        });
        FetchPartitionResponse {
            records: Some(RecordBytes(Bytes::from(batches.concat()))),
            aborted_transactions: Some(aborted.collect()),
            ..Default::default()
        }
    }

    fn values(response: &FetchPartitionResponse, isolation: Isolation, from: i64) -> Vec<String> {
        let key = (Arc::from("t"), PartitionIndex(0));
        let options = ConsumerOptions { isolation, ..Default::default() };
        let fetched =
            read(&key, Offset(from), response, &options).expect("the batches are complete");
        let text = |record: &ConsumedRecord| {
            String::from_utf8_lossy(record.value.as_deref().unwrap_or_default()).into_owned()
        };
        fetched.records.iter().map(text).collect()
    }

    /// With read-committed isolation, aborted records are skipped and the same producer's committed
    /// records are returned.
    #[test]
    fn aborted_transactions_end_with_their_marker() {
        // Encoded as a leader appends it.
        let abort = |base: i64, producer| {
            let (id, epoch) = (ProducerId(producer), ProducerEpoch(0));
            let marker = end_transaction_marker(ControlType::Abort, id, epoch, 0, Timestamp(6));
            let mut marker = marker.expect("it is not compressed").to_vec();
            marker[..8].copy_from_slice(&base.to_be_bytes());
            Bytes::from(marker)
        };
        let batches = [
            batch(0, 1, true, &["aborted"]),
            batch(1, 2, true, &["other"]),
            batch(2, -1, false, &["plain"]),
            abort(3, 1),
            batch(4, 1, true, &["later"]),
        ];
        let response = respond(&batches, &[(1, 0)]);
        assert_eq!(values(&response, Isolation::ReadCommitted, 0), ["other", "plain", "later"]);
        let all = ["aborted", "other", "plain", "later"];
        assert_eq!(values(&response, Isolation::ReadUncommitted, 0), all);
    }

    #[test]
    fn records_before_the_position_are_left_out() {
        let response = respond(&[batch(0, -1, false, &["a", "b", "c"])], &[]);
        assert_eq!(values(&response, Isolation::ReadUncommitted, 2), ["c"]);
    }

    #[test]
    fn a_wrong_checksum_is_an_error() {
        let mut bytes = batch(1, -1, false, &["a"]).to_vec();
        let last = bytes.len() - 3;
        bytes[last] ^= 1;
        let response = respond(&[Bytes::from(bytes)], &[]);
        let key = (Arc::from("t"), PartitionIndex(0));
        let options = ConsumerOptions::default();
        assert!(read(&key, Offset::ZERO, &response, &options).is_err());
    }

    /// The consumer reports unreadable bytes instead of fetching them in a loop.
    #[test]
    fn bytes_that_are_no_batch_are_an_error() {
        let key = (Arc::from("t"), PartitionIndex(0));
        let options = ConsumerOptions::default();
        let good = batch(1, -1, false, &["a"]);
        let mut old = good.to_vec();
        old[16] = 1;
        let cut = good.slice(..good.len() - 1);
        for (bytes, expected) in [
            (Bytes::from(old.clone()), "at offset 1: the records have message format 1"),
            (cut.clone(), "at offset 1: the broker returned part of a batch"),
            (Bytes::from(vec![0; 100]), "at offset 1: the broker returned zeros"),
            (Bytes::from(vec![9; 100]), "at offset 1: magic 9"),
        ] {
            let alone = respond(std::slice::from_ref(&bytes), &[]);
            let why = read(&key, Offset(1), &alone, &options).unwrap_err();
            assert!(why.starts_with(expected), "{why}");
            let behind = respond(&[good.clone(), bytes], &[]);
            let fetched =
                read(&key, Offset(1), &behind, &options).expect("the first batch is complete");
            assert_eq!((fetched.records.len(), fetched.next), (1, Offset(2)));
        }
    }

    fn zeros(base: i64, records: usize, value_bytes: usize) -> Bytes {
        let (base_offset, compression) = (Offset(base), Compression::Zstd);
        let mut builder =
            BatchBuilder::new(BatchOptions { base_offset, compression, ..Default::default() });
        for _ in 0..records {
            builder.append(Timestamp(1), None, Some(&vec![0; value_bytes]), &[]);
        }
        builder.build().unwrap()
    }

    #[test]
    fn a_response_is_decompressed_up_to_the_limit_of_a_batch() {
        let key = (Arc::from("t"), PartitionIndex(0));
        let options = ConsumerOptions { max_batch_bytes: 100_000, ..ConsumerOptions::default() };
        let response = respond(&[0, 1, 2].map(|base| zeros(base, 1, 60_000)), &[]);
        assert_eq!(read(&key, Offset::ZERO, &response, &options).unwrap().next, Offset(2));
        assert_eq!(read_records(&key, Offset::ZERO, &response, &options).unwrap().len(), 3);
        let tiny = respond(&[zeros(0, 10_000, 0)], &[]);
        assert!(read(&key, Offset::ZERO, &tiny, &options).unwrap_err().contains(TOO_MANY));
    }

    #[test]
    fn a_batch_above_the_limit_is_no_gap_for_a_share_consumer() {
        let key = (Arc::from("t"), PartitionIndex(0));
        let options = ConsumerOptions { max_batch_bytes: 100_000, ..ConsumerOptions::default() };
        let response = respond(&[zeros(0, 1, 1), zeros(1, 1, 200_000)], &[]);
        assert!(read_records(&key, Offset::ZERO, &response, &options).is_err());
    }

    #[test]
    fn records_before_a_corrupt_batch_are_returned() {
        let mut damaged = batch(2, -1, false, &["b"]).to_vec();
        let last = damaged.len() - 3;
        damaged[last] ^= 1;
        let response = respond(&[batch(1, -1, false, &["a"]), Bytes::from(damaged)], &[]);
        assert_eq!(values(&response, Isolation::ReadUncommitted, 1), ["a"]);
        let key = (Arc::from("t"), PartitionIndex(0));
        let whole = read(&key, Offset(1), &response, &ConsumerOptions::default());
        assert_eq!(whole.expect("the first batch is complete").next, Offset(2));
    }
}
