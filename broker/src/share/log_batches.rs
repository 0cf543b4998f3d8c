//! The record batches that were read from a log for a share group.

use bytes::Bytes;
use milena_cluster::share::partition::{AcquiredRange, LogBatch};
use milena_protocol::ids::Offset;
use milena_protocol::record::Batch;
use milena_storage::{AbortedTransaction, ReadSlice};

use crate::replicas::partition::Partition;

/// A view of the log, and the batches in it.
pub(super) struct LogBatches {
    records: Bytes,
    batches: Vec<LogBatch>,
}

impl LogBatches {
    /// The batches of a view that begin before `upper`. The last batch of a view may be cut, and
    /// does not count then.
    pub(super) fn new(
        slice: ReadSlice,
        partition: &Partition,
        upper: Offset,
        is_committed_only: bool,
    ) -> Self {
        let ReadSlice { records, first_offset } = slice;
        let aborted = match is_committed_only && !records.is_empty() {
            true => partition.reader().aborted_transactions(first_offset, upper),
            false => Vec::new(),
        };
        let mut batches = Vec::new();
        let mut rest: &[u8] = &records;
        while let Ok((batch, next)) = Batch::parse(rest)
            && batch.base_offset() < upper
        {
            batches.push(LogBatch {
                first: batch.base_offset(),
                end: batch.next_offset(),
                bytes: batch.total_bytes(),
                is_for_consumers: !batch.attributes().is_control() && !is_aborted(&batch, &aborted),
            });
            rest = next;
        }
        Self { records, batches }
    }

    /// Whether there is no whole batch.
    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Whether the batches were parsed from the log's content. If not, the next read has the error.
    pub(super) fn is_intact(&self) -> bool {
        milena_storage::is_intact(&self.records)
    }

    /// The mean size of what is at an offset.
    pub(super) fn record_bytes(&self) -> usize {
        let bytes: usize = self.batches.iter().map(|batch| batch.bytes).sum();
        let offsets = self.batches.iter().map(|batch| batch.end.0 - batch.first.0).sum::<i64>();
        bytes / usize::try_from(offsets).unwrap_or(1).max(1)
    }

    /// The batches.
    pub(super) fn list(&self) -> &[LogBatch] {
        &self.batches
    }

    /// The part of the view that holds these records.
    pub(super) fn cut(&self, acquired: &[AcquiredRange]) -> Bytes {
        let (Some(first), Some(last)) = (acquired.first(), acquired.last()) else {
            return Bytes::new();
        };
        let bytes_while = |is_before: &dyn Fn(&LogBatch) -> bool| -> usize {
            self.batches.iter().take_while(|batch| is_before(batch)).map(|batch| batch.bytes).sum()
        };
        let start = bytes_while(&|batch| batch.end <= first.first);
        let end = bytes_while(&|batch| batch.first <= last.last);
        self.records.slice(start..end)
    }
}

fn is_aborted(batch: &Batch<'_>, aborted: &[AbortedTransaction]) -> bool {
    let offset = batch.base_offset();
    batch.attributes().is_transactional()
        && aborted.iter().any(|transaction| {
            transaction.producer_id == batch.producer_id()
                && (transaction.first_offset..transaction.last_offset).contains(&offset)
        })
}
