//! The record batches that were read from a log for a share group.

use bytes::Bytes;
use milena_coordinators::share::partition::{AcquiredRange, LogBatch};
use milena_protocol::ids::Offset;
use milena_protocol::record::Batch;
use milena_protocol::record::batch::TimestampType;
use milena_protocol::record::expansion::estimate_plain_bytes;
use milena_protocol::record::outline::Scratch;
use milena_protocol::record::run::Batches;
use milena_replication::replicas::partition::Partition;
use milena_storage::{AbortedTransaction, ReadError, ReadSlice, StorageError};

use super::sent_back::is_sent_back;
use crate::services::tiering::TieredSlice;

pub(super) struct LogBatches {
    records: Bytes,
    batches: Vec<LogBatch>,
    is_remote: bool,
    /// Where the batches end early, at sent-back dead letters whose transaction may be open.
    pub(super) undecided: Option<Offset>,
}

impl LogBatches {
    /// Parses the batches of a view that start before `upper`, ignoring a partial batch at the end.
    ///
    /// # Errors
    /// When the aborted transactions among them cannot be determined.
    pub(super) async fn new(
        TieredSlice { slice, aborted }: TieredSlice,
        partition: &Partition,
        upper: Offset,
        is_committed_only: bool,
    ) -> Result<Self, ReadError> {
        let is_remote = aborted.is_some();
        // Read first, so that `aborted` has every aborted transaction below it.
        let (stable, mut undecided) = (partition.last_stable_offset(), None);
        let is_transactional = |batch: Batch<'_>| batch.attributes().is_transactional();
        let aborted = match aborted {
            _ if !Batches::new(&slice.records).any(is_transactional) => Vec::new(),
            Some(aborted) => aborted,
            None => {
                let aborted = aborted_in(partition, &slice, upper).await?;
                if partition.is_only_remote(slice.first_offset) {
                    // The segment has left the disk meanwhile, and its index with it.
                    let (records, batches) = (Bytes::new(), Vec::new());
                    return Ok(Self { records, batches, is_remote, undecided });
                }
                aborted
            }
        };
        let records = slice.records;
        let (mut batches, mut scratch) = (Vec::new(), Scratch::default());
        let mut rest: &[u8] = &records;
        while let Ok((batch, next)) = Batch::parse(rest)
            && batch.base_offset() < upper
        {
            if batch.base_offset() >= stable && is_sent_back(&batch, &mut scratch) {
                undecided = Some(batch.base_offset());
                break;
            }
            let is_hidden = is_aborted(&batch, &aborted)
                && (is_committed_only || is_sent_back(&batch, &mut scratch));
            let is_stamped = batch.attributes().timestamp_type() == TimestampType::LogAppendTime;
            let is_data = !batch.attributes().is_control() && !is_hidden;
            let is_emptied = is_data && batch.record_count() <= 0;
            batches.push(LogBatch {
                first: if is_emptied { batch.next_offset() } else { batch.base_offset() },
                end: batch.next_offset(),
                bytes: batch.total_bytes(),
                appended_at: is_stamped.then(|| batch.max_timestamp()),
                is_for_consumers: is_data && !is_emptied,
            });
            rest = next;
        }
        Ok(Self { records, batches, is_remote, undecided })
    }

    /// Whether there is no whole batch.
    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Whether the batches were parsed from the log's content. If not, the next read has the error.
    pub(super) fn is_intact(&self) -> bool {
        milena_storage::is_intact(&self.records)
    }

    /// Whether the batches are from the remote tier.
    pub(super) fn is_remote(&self) -> bool {
        self.is_remote
    }

    /// The mean size per offset, in bytes.
    pub(super) fn record_bytes(&self) -> usize {
        let bytes: usize = self.batches.iter().map(|batch| batch.bytes).sum();
        let offsets = self.batches.iter().map(|batch| batch.end.0 - batch.first.0).sum::<i64>();
        bytes / usize::try_from(offsets).unwrap_or(1).max(1)
    }

    pub(super) fn list(&self) -> &[LogBatch] {
        &self.batches
    }

    /// Each batch with its bytes.
    pub(super) fn views(&self) -> impl Iterator<Item = (LogBatch, Bytes)> + Send {
        let mut rest = self.records.clone();
        self.batches.iter().map(move |batch| (*batch, rest.split_to(batch.bytes)))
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

/// Estimates the decompressed size of a batch.
pub(super) fn plain_bytes(view: &[u8]) -> usize {
    Batch::parse(view).map_or(0, |(batch, _)| estimate_plain_bytes(&batch)).max(view.len())
}

async fn aborted_in(
    partition: &Partition,
    slice: &ReadSlice,
    upper: Offset,
) -> Result<Vec<AbortedTransaction>, ReadError> {
    if let Some(aborted) =
        partition.gate().run(|| partition.reader().aborted_in_memory(slice, upper))
    {
        return Ok(aborted);
    }
    let (reader, slice) = (partition.reader().clone(), slice.clone());
    let found = partition.gate().spawn(move || reader.aborted_in(&slice, upper)).await;
    // The task is lost only when the broker stops.
    found.unwrap_or(Err(StorageError::Deleted.into()))
}

fn is_aborted(batch: &Batch<'_>, aborted: &[AbortedTransaction]) -> bool {
    let offset = batch.base_offset();
    batch.attributes().is_transactional()
        && aborted.iter().any(|transaction| {
            transaction.producer_id == batch.producer_id()
                && (transaction.first_offset..transaction.last_offset).contains(&offset)
        })
}
