//! The record batches of a produce request, parsed once on entry. All later stages, down to the
//! log, share the parsed header.

use std::time::Duration;

use milena_cluster::replica::rejected_batches::BatchSequences;
use milena_protocol::api::produce::{ProducePartitionData, ProduceRequest, ProduceTopicData};
use milena_protocol::codec::{Records, Text};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_protocol::record::expansion::{ExpansionBudget, estimate_plain_bytes};
use milena_protocol::record::{Batch, Compression, SharedBatch};
use milena_replication::replicas::error_codes::{AppendFault, append_fault};
use milena_storage::AppendError;

const NO_RECORDS: &str = "the partition's data contains no record batch";
const ONE_BATCH: &str = "a produce request must contain exactly one record batch per partition";
const ZSTD_TOO_EARLY: &str = "zstd requires Produce version 7 or later";

/// The first version of Produce that has topics by id.
pub(super) const FIRST_BY_ID: i16 = 13;
/// The first version of Produce whose batches may be compressed with zstd (KIP-110).
const FIRST_ZSTD: i16 = 7;

/// Decompressing this many bytes takes milliseconds, too long for a thread that serves connections.
const COSTLY_PLAIN_BYTES: usize = 2 << 20;
/// So does appending to this many partitions, and up to a second if their logs have been idle.
const COSTLY_PARTITIONS: usize = 256;
/// The headers of a smaller batch overstate its contents, so it counts as [`SMALL_BATCH_RATIO`]
/// times its size.
pub(super) const SMALL_BATCH_BYTES: usize = 4 * 1024;
const SMALL_BATCH_RATIO: usize = 32;

pub struct ProducedBatches {
    /// The transactional id; none outside of transactions.
    pub transactional_id: Option<Text>,
    /// The required acknowledgements: 0 for none, 1 for the leader, −1 for all in-sync replicas.
    pub acks: i16,
    /// How long to wait for the acknowledgements.
    pub timeout: Duration,
    /// The topics, in the order of the request.
    pub topics: Vec<TopicBatches>,
    /// Whether its batches may decompress to megabytes.
    pub(super) has_large_decompression: bool,
}

pub struct TopicBatches {
    /// The topic's name; empty if the request has its id.
    pub name: Text,
    /// The topic's id; zero if the request has its name.
    pub topic_id: Uuid,
    /// The partitions, in the order of the request.
    pub partitions: Vec<PartitionBatch>,
}

/// A request's batch for one partition.
///
/// The error is boxed to keep this the same size as [`ProducePartitionData`], so that the request's
/// list is converted in place, without another allocation.
pub struct PartitionBatch {
    pub index: PartitionIndex,
    /// The partition's single batch, or why no log would accept it.
    pub batch: Result<SharedBatch, Box<AppendFault>>,
}

/// A partition's position in a request and in its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionSlot {
    /// The index among the request's topics.
    pub topic: usize,
    /// The index among that topic's partitions.
    pub partition: usize,
}

impl ProducedBatches {
    pub fn parse(request: ProduceRequest, version: i16) -> Self {
        let ProduceRequest { transactional_id, acks, timeout_ms, topic_data, .. } = request;
        let topics: Vec<_> = topic_data.into_iter().map(|it| parse_topic(it, version)).collect();
        Self {
            transactional_id,
            acks,
            timeout: Duration::from_millis(timeout_ms.max(0).unsigned_abs().into()),
            has_large_decompression: Self::decompress_to_megabytes(&topics),
            topics,
        }
    }

    pub fn partitions(&self) -> impl Iterator<Item = &PartitionBatch> {
        self.topics.iter().flat_map(|topic| &topic.partitions)
    }

    #[inline]
    fn decompress_to_megabytes(topics: &[TopicBatches]) -> bool {
        let mut bytes = 0usize;
        for topic in topics {
            for batch in topic.partitions.iter().filter_map(|it| it.batch.as_ref().ok()) {
                let batch = batch.view();
                if batch.attributes().codec() != Some(Compression::None) {
                    bytes = bytes.saturating_add(plain_bytes(&batch));
                    if bytes >= COSTLY_PLAIN_BYTES || ExpansionBudget::must_measure(&batch) {
                        return true;
                    }
                }
            }
        }
        false
    }

    /// Whether appending its batches may delay the other connections of this thread.
    pub fn is_costly(&self) -> bool {
        self.topics.iter().map(|it| it.partitions.len()).sum::<usize>() >= COSTLY_PARTITIONS
            || self.has_large_decompression
    }
}

/// Estimates the size of a batch after decompression.
pub(super) fn plain_bytes(batch: &Batch<'_>) -> usize {
    match batch.total_bytes() {
        bytes if batch.attributes().codec() == Some(Compression::None) => bytes,
        bytes @ ..SMALL_BATCH_BYTES => bytes * SMALL_BATCH_RATIO,
        _ => estimate_plain_bytes(batch),
    }
}

impl PartitionBatch {
    /// Returns the batch's sequence numbers, or `None` if it is invalid or its producer is not
    /// idempotent.
    pub fn sequences(&self) -> Option<BatchSequences> {
        BatchSequences::of(&self.batch.as_ref().ok()?.view())
    }
}

fn parse_topic(topic: ProduceTopicData, version: i16) -> TopicBatches {
    let ProduceTopicData { name, topic_id, partition_data, .. } = topic;
    let parse = |data: ProducePartitionData| PartitionBatch {
        index: data.index,
        batch: parse_batch(data.records, version).map_err(Box::new),
    };
    TopicBatches { name, topic_id, partitions: partition_data.into_iter().map(parse).collect() }
}

/// Parses a batch and runs the checks that need only the request.
fn parse_batch(records: Option<Records>, version: i16) -> Result<SharedBatch, AppendFault> {
    let rejected = |code, why| Err(AppendFault::explained(code, why));
    let Some(Records(bytes)) = records.filter(|records| !records.0.is_empty()) else {
        return rejected(ErrorCode::INVALID_RECORD, NO_RECORDS);
    };
    let (batch, rest) = SharedBatch::parse(bytes)
        .map_err(|error| append_fault(&AppendError::not_a_batch(error)))?;
    if !rest.is_empty() {
        return rejected(ErrorCode::INVALID_RECORD, ONE_BATCH);
    }
    let codec = batch.view().attributes().codec();
    if version < FIRST_ZSTD && codec == Some(Compression::Zstd) {
        return rejected(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE, ZSTD_TOO_EARLY);
    }
    Ok(batch)
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::Timestamp;
    use milena_protocol::record::{BatchBuilder, BatchOptions};

    use super::*;

    /// Parsing must not allocate a new partition list for every produce.
    #[test]
    fn the_list_of_partitions_is_used_again() {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(Timestamp(1), None, Some(b"v"), &[]);
        let records = Some(Records(batch.build().unwrap()));
        let partition_data = vec![ProducePartitionData { records, ..Default::default() }];
        let before = partition_data.as_ptr().addr();
        let topic_data = vec![ProduceTopicData { partition_data, ..Default::default() }];
        let request = ProduceRequest { topic_data, ..Default::default() };
        let parsed = ProducedBatches::parse(request, 9);
        let partitions = &parsed.topics[0].partitions;
        assert!(partitions[0].batch.is_ok());
        assert_eq!(partitions.as_ptr().addr(), before);
    }

    /// Returns a request with a batch of `lines` records for each partition.
    fn compressed_request(
        compression: Compression,
        partitions: usize,
        lines: u64,
    ) -> ProducedBatches {
        use milena_protocol::ids::Timestamp;
        use milena_protocol::record::{BatchBuilder, BatchOptions};

        let mut builder = BatchBuilder::new(BatchOptions { compression, ..Default::default() });
        for line in 0..lines {
            let value = format!("{:0100x}", line.wrapping_mul(0x9e37_79b9_7f4a_7c15));
            builder.append(Timestamp(1), None, Some(value.as_bytes()), &[]);
        }
        let records = Some(Records(builder.build().unwrap()));
        let partition_data =
            vec![ProducePartitionData { records, ..Default::default() }; partitions];
        let topic_data = vec![ProduceTopicData { partition_data, ..Default::default() }];
        ProducedBatches::parse(ProduceRequest { topic_data, ..Default::default() }, FIRST_BY_ID)
    }

    /// A node whose threads are all busy with such requests would be demoted as frozen.
    #[test]
    fn a_request_for_hundreds_of_partitions_is_costly() {
        assert!(!compressed_request(Compression::None, 100, 1).is_costly());
        assert!(compressed_request(Compression::None, 1_000, 1).is_costly());
    }

    #[test]
    fn a_request_that_decompresses_to_megabytes_is_costly() {
        for codec in [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
            let ordinary = compressed_request(codec, 4, 500);
            let batch = ordinary.partitions().next().unwrap().batch.as_ref().ok().unwrap();
            assert!(batch.view().total_bytes() >= SMALL_BATCH_BYTES, "{codec:?}");
            assert!(!ordinary.is_costly(), "{codec:?}");
            assert!(compressed_request(codec, 50, 500).is_costly(), "{codec:?}");
            assert!(compressed_request(codec, 1, 25_000).is_costly(), "{codec:?}");
            assert!(compressed_request(codec, 1_000, 1).is_costly(), "{codec:?}");
        }
    }
}
