//! The counters of a producer.

use std::time::Duration;

/// The work of a producer since its creation. The counters never fall, except `pending_records`
/// and `buffered_bytes`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducerStatistics {
    /// The acknowledged records, including those of transactions that were aborted later.
    pub acknowledged_records: u64,
    /// The batches that held them.
    pub acknowledged_batches: u64,
    /// The size of those batches after compression.
    pub acknowledged_bytes: u64,
    /// The sum of the times from the first record of a batch to its acknowledgement. Divide it by
    /// `acknowledged_batches` for the mean produce latency.
    pub total_latency: Duration,
    /// The records that were given up, including those that an abort discarded.
    pub failed_records: u64,
    /// The number of times that a batch was queued again after an error.
    pub retries: u64,
    /// The records that are queued or in flight.
    pub pending_records: u64,
    /// The part of [`ProducerOptions::buffer_bytes`](crate::producer::ProducerOptions) in use.
    pub buffered_bytes: usize,
}

impl ProducerStatistics {
    /// Adds the counters of a partition, to which `queued_records` were sent in all.
    pub(super) fn add(&mut self, partition: &Self, queued_records: u64) {
        self.acknowledged_records += partition.acknowledged_records;
        self.acknowledged_batches += partition.acknowledged_batches;
        self.acknowledged_bytes += partition.acknowledged_bytes;
        self.total_latency += partition.total_latency;
        self.failed_records += partition.failed_records;
        self.retries += partition.retries;
        self.pending_records +=
            queued_records - partition.acknowledged_records - partition.failed_records;
    }
}
