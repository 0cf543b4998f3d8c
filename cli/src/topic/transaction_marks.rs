//! Finds the consumed records that a `read_committed` consumer does not receive.

use milena_client::admin::{Admin, TransactionOutcomes};
use milena_client::client::Client;
use milena_client::consumer::{ConsumedRecord, Ends, Isolation};
use milena_protocol::ids::PartitionIndex;

use crate::output::print_stderr;

/// The state of a transaction that is not known to be committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Uncommitted {
    Aborted,
    /// The transaction is open, or an earlier one in the partition is, which hides the outcome.
    Pending,
}

impl Uncommitted {
    /// Returns the name in JSON, which is the same as in the REST API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Aborted => "aborted",
            Self::Pending => "pending",
        }
    }
}

/// Warns if a `read_committed` consumer has stopped before the end of the log.
pub fn warn_of_open_transaction(topic: &str, partition: PartitionIndex, ends: Option<Ends>) {
    if let Some(ends) = ends.filter(|ends| ends.last_stable_offset < ends.high_watermark) {
        print_stderr(format_args!(
            "warning: the output ends at offset {} of {topic}-{partition}, where a transaction is \
             still open; --uncommitted reads on",
            ends.last_stable_offset
        ));
    }
}

/// Looks up the outcomes of the transactions of consumed records.
pub struct TransactionMarks {
    admin: Admin,
    isolation: Isolation,
}

impl TransactionMarks {
    /// `isolation` is that of the consumer.
    pub fn new(client: &Client, isolation: Isolation) -> Self {
        Self { admin: Admin::new(client.clone()), isolation }
    }

    /// Returns the mark of each record of a poll. Only transactional records are fetched again.
    pub async fn of(
        &self,
        records: &[ConsumedRecord],
        is_transactional: impl Fn(&ConsumedRecord) -> bool,
    ) -> Vec<Option<Uncommitted>> {
        if self.isolation == Isolation::ReadCommitted {
            return vec![None; records.len()];
        }
        let mut marks = Vec::with_capacity(records.len());
        for run in records.chunk_by(|a, b| a.partition == b.partition && a.topic == b.topic) {
            let transactional: Vec<_> = run.iter().filter(|it| is_transactional(it)).collect();
            let outcomes = self.outcomes(&transactional).await;
            marks.extend(run.iter().map(|record| match outcomes.is_aborted(record.offset) {
                Some(true) => Some(Uncommitted::Aborted),
                None if !transactional.is_empty() && is_transactional(record) => {
                    Some(Uncommitted::Pending)
                }
                _ => None,
            }));
        }
        marks
    }

    /// A failure leaves the outcomes unknown. If it lasts, the consumer reports it.
    async fn outcomes(&self, records: &[&ConsumedRecord]) -> TransactionOutcomes {
        let Some((first, last)) = records.first().zip(records.last()) else {
            return TransactionOutcomes::default();
        };
        let offsets = first.offset..last.offset.plus(1);
        let found = self.admin.transaction_outcomes(&first.topic, first.partition, offsets).await;
        found.unwrap_or_default()
    }
}
