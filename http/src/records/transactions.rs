//! Finds the records of a page whose transactions are not committed.

use std::collections::BTreeSet;

use milena_protocol::api::fetch::{FetchAbortedTransaction, FetchPartitionResponse};
use milena_protocol::ids::{Offset, ProducerId};
use milena_protocol::record::Batch;
use milena_protocol::record::control::ControlType;
use milena_protocol::record::record::Records;
use milena_protocol::record::run::Batches;
use serde::Serialize;
use utoipa::ToSchema;

/// The state of a transaction that is not known to be committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Uncommitted {
    /// The transaction was aborted.
    Aborted,
    /// The transaction is open, or an earlier one in the partition is, which hides the outcome.
    Pending,
}

impl Uncommitted {
    pub fn name(self) -> &'static str {
        match self {
            Self::Aborted => "aborted",
            Self::Pending => "pending",
        }
    }
}

/// The outcomes of the transactions in a run of batches. The default knows none.
#[derive(Clone, Debug, Default)]
pub struct TransactionOutcomes {
    /// Aborted transactions that begin later, the last one first.
    ahead: Vec<FetchAbortedTransaction>,
    /// The producers with an aborted transaction at the current batch.
    aborting: BTreeSet<ProducerId>,
    /// The offset from which outcomes are unknown.
    pub known_end: Option<Offset>,
}

impl TransactionOutcomes {
    /// Takes the outcomes from the response to a `read_committed` fetch.
    pub fn of(committed: &FetchPartitionResponse) -> Self {
        let mut ahead = committed.aborted_transactions.clone().unwrap_or_default();
        ahead.sort_by_key(|it| std::cmp::Reverse(it.first_offset));
        let known_end = batches(committed).last().map(|batch| batch.next_offset());
        Self { ahead, aborting: BTreeSet::new(), known_end }
    }

    /// Returns the state of a batch's records. Must be called for every batch, in order.
    pub fn advance(&mut self, batch: &Batch<'_>) -> Option<Uncommitted> {
        while let Some(begun) = self.ahead.pop_if(|it| it.first_offset <= batch.last_offset()) {
            self.aborting.insert(begun.producer_id);
        }
        if batch.attributes().is_control() {
            if is_abort_marker(batch) {
                self.aborting.remove(&batch.producer_id());
            }
            return None;
        }
        if !batch.attributes().is_transactional() {
            return None;
        }
        if self.aborting.contains(&batch.producer_id()) {
            return Some(Uncommitted::Aborted);
        }
        self.known_end.is_none_or(|end| batch.base_offset() >= end).then_some(Uncommitted::Pending)
    }
}

pub fn has_transactions(response: &FetchPartitionResponse) -> bool {
    batches(response)
        .any(|batch| batch.attributes().is_transactional() && !batch.attributes().is_control())
}

fn batches(response: &FetchPartitionResponse) -> impl Iterator<Item = Batch<'_>> {
    response.records.iter().flat_map(|records| Batches::new(&records.0))
}

fn is_abort_marker(batch: &Batch<'_>) -> bool {
    let first = Records::new(batch.records_bytes(), batch.record_count()).next();
    let key = first.and_then(Result::ok).and_then(|record| record.key);
    key.and_then(ControlType::from_key) == Some(ControlType::Abort)
}
