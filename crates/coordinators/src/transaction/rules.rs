//! The rules that make transactions safe.
//!
//! [`KafkaTransactionRules`] uses them unchanged. The simulator overrides one at a time to plant a
//! bug that it must find; the released code contains no such switch.

use milena_protocol::ids::ProducerEpoch;

use super::attempt::MarkerAttempt;

pub trait TransactionRules: 'static {
    /// The epoch that fences a producer: one that no client has. The last epoch stays as it is,
    /// because no client ever receives it.
    fn fenced(epoch: ProducerEpoch) -> ProducerEpoch {
        ProducerEpoch(epoch.0.saturating_add(1))
    }

    /// The epoch after the end of a transaction with version 2 (KIP-890). Delayed records of the
    /// old transaction cannot enter the next one.
    fn ended(epoch: ProducerEpoch) -> ProducerEpoch {
        ProducerEpoch(epoch.0.saturating_add(1))
    }

    /// Returns whether the holder of the previous epoch may retry its request: only if it requested
    /// the new epoch itself, because otherwise another producer has that epoch (KIP-360).
    fn may_retry(names_its_epoch: bool) -> bool {
        names_its_epoch
    }

    /// Whether a report belongs to the current attempt. A report about the previous transaction can
    /// have the same epoch with version 1, and one about an earlier attempt can arrive during the
    /// next.
    fn is_report_of(awaited: MarkerAttempt, reported: MarkerAttempt) -> bool {
        awaited == reported
    }

    /// Whether a transaction is complete when this many partitions still lack the marker.
    fn is_complete(without_marker: usize) -> bool {
        without_marker == 0
    }

    /// Whether a new coordinator writes the markers again that its predecessor had not finished.
    fn resumes() -> bool {
        true
    }
}

#[derive(Clone, Copy, Debug)]
pub enum KafkaTransactionRules {}

impl TransactionRules for KafkaTransactionRules {}
