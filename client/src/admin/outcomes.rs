//! The outcomes of the transactions in a part of a log. Brokers report aborted transactions only
//! with the records of a `read_committed` fetch.

use std::ops::Range;

use milena_protocol::ids::{Offset, PartitionIndex};
use milena_protocol::record::run::Batches;

use super::ask::Admin;
use super::written::FetchLimits;
use crate::client::Leader;
use crate::consumer::AbortedProducers;
use crate::error::ClientError;
use crate::offsets::Isolation;

/// The size of a fetch, in bytes.
const FETCH_BYTES: i32 = 1 << 20;
/// How long a fetch waits for records that are being loaded from the remote tier.
const LOAD_WAIT_MS: i32 = 500;
/// The maximum number of responses without records, although there are some.
const MAX_EMPTY_RESPONSES: usize = 20;

/// The outcomes of the transactions in a range of offsets. The default knows none.
#[derive(Clone, Debug, Default)]
pub struct TransactionOutcomes {
    /// The aborted batches, in order.
    aborted: Vec<Range<Offset>>,
    known: Option<Range<Offset>>,
}

impl TransactionOutcomes {
    /// Returns whether the record at this offset was aborted. `None` if that is unknown, as it is
    /// from the first open transaction of the partition on.
    pub fn is_aborted(&self, offset: Offset) -> Option<bool> {
        let index = self.aborted.partition_point(|batch| batch.end <= offset);
        let is_aborted = self.aborted.get(index).is_some_and(|batch| batch.start <= offset);
        self.known.as_ref()?.contains(&offset).then_some(is_aborted)
    }
}

impl Admin {
    /// Finds out which records at these offsets were aborted, by fetching them.
    ///
    /// # Errors
    /// When the partition or the first offset does not exist, or the leader does not respond.
    pub async fn transaction_outcomes(
        &self,
        topic: &str,
        partition: PartitionIndex,
        offsets: Range<Offset>,
    ) -> Result<TransactionOutcomes, ClientError> {
        self.retry_on_leader(topic, partition, async |leader| {
            self.try_transaction_outcomes(&leader, (topic, partition), &offsets).await
        })
        .await
    }

    async fn try_transaction_outcomes(
        &self,
        leader: &Leader,
        partition: (&str, PartitionIndex),
        offsets: &Range<Offset>,
    ) -> Result<TransactionOutcomes, ClientError> {
        let isolation = Isolation::ReadCommitted;
        let (mut aborted, mut next, mut empty_responses) = (Vec::new(), offsets.start, 0);
        while next < offsets.end && empty_responses < MAX_EMPTY_RESPONSES {
            let max_wait_ms = if empty_responses == 0 { 0 } else { LOAD_WAIT_MS };
            let limits = FetchLimits { isolation, max_bytes: FETCH_BYTES, max_wait_ms };
            let fetched = self.fetch_partition(leader, partition, next, limits).await?;
            let (mut producers, before) = (AbortedProducers::new(&fetched, isolation), next);
            for batch in fetched.records.iter().flat_map(|records| Batches::new(&records.0)) {
                if producers.is_filtered(&batch) && !batch.attributes().is_control() {
                    aborted.push(batch.base_offset()..batch.next_offset());
                }
                next = next.max(batch.next_offset());
            }
            if next >= fetched.last_stable_offset {
                break;
            }
            empty_responses += usize::from(next == before);
        }
        Ok(TransactionOutcomes { aborted, known: Some(offsets.start..next) })
    }
}
