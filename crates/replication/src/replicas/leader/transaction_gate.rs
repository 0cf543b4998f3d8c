//! Decides which transactional batches a partition accepts (KIP-890): those of a transaction that
//! is open here, and the first one if the transaction coordinator has verified it.

use milena_cluster::coordinator::ProducerIdentity;
use milena_coordinators::transaction::verification::{
    InitialSequence, VerificationGuard, VerificationGuards,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Sequence};
use milena_storage::{AppendError, Log};

use super::append_result::ProduceError;

/// The end of a producer's transaction, as its coordinator decided it.
#[derive(Clone, Copy, Debug)]
pub struct TxnMarker {
    /// The producer; the epoch is that of the marker.
    pub producer: ProducerIdentity,
    /// Whether the transaction is committed; else it is aborted.
    pub is_commit: bool,
    pub coordinator_epoch: LeaderEpoch,
    /// Whether the end of the transaction raised the producer's epoch (KIP-890).
    pub is_raised: bool,
}

/// A batch in its producer's transaction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TransactionalWrite {
    pub(crate) producer: ProducerIdentity,
    /// The sequence of its first record.
    pub(crate) base_sequence: Sequence,
    /// The sequence with which the producer may start if the partition does not know it.
    pub(crate) start: InitialSequence,
    /// The verification guard; `None` if the transaction was already open.
    pub(crate) guard: Option<VerificationGuard>,
}

/// A partition's pending verifications, by producer.
#[derive(Debug, Default)]
pub(crate) struct TransactionGate {
    guards: VerificationGuards,
}

impl TransactionGate {
    /// Returns a verification guard, or `None` if the transaction is open here.
    pub(crate) fn begin(
        &mut self,
        log: &Log,
        producer: ProducerIdentity,
    ) -> Option<VerificationGuard> {
        let is_open = log.has_open_transaction(producer.id, producer.epoch);
        (!is_open).then(|| self.guards.begin(producer))
    }

    /// Whether the coordinator's verification under this guard is still valid.
    pub(crate) fn holds(&self, producer: ProducerIdentity, guard: VerificationGuard) -> bool {
        self.guards.holds(producer, Some(guard))
    }

    /// Records that the coordinator has denied the transaction under this guard.
    pub(crate) fn denied(&mut self, producer: ProducerIdentity, guard: VerificationGuard) {
        self.guards.denied(producer, guard);
    }

    /// Checks that a log may accept a batch.
    ///
    /// # Errors
    /// INVALID_TXN_STATE if the transaction ended after the verification; `OutOfOrderSequence` if
    /// an unknown producer must start at 0 and does not.
    pub(crate) fn check(&self, log: &Log, write: &TransactionalWrite) -> Result<(), ProduceError> {
        let TransactionalWrite { producer, base_sequence, start, guard } = *write;
        if log.has_open_transaction(producer.id, producer.epoch) {
            return Ok(());
        }
        if !self.guards.holds(producer, guard) {
            return Err(ProduceError::Rejected(ErrorCode::INVALID_TXN_STATE));
        }
        let is_first = start == InitialSequence::Any
            || base_sequence <= Sequence(0)
            || log.knows_producer(producer.id);
        if is_first {
            return Ok(());
        }
        Err(ProduceError::Append(AppendError::OutOfOrderSequence {
            producer_id: producer.id,
            last: Sequence::NONE,
            found: base_sequence,
        }))
    }

    /// Records that a batch has opened the producer's transaction in the log.
    pub(crate) fn opened(&mut self, producer: ProducerIdentity) {
        self.guards.opened(producer);
    }

    /// Records that a marker has ended the producer's transaction in the log.
    pub(crate) fn ended(&mut self, producer: ProducerIdentity, is_epoch_raised: bool) {
        self.guards.marked(producer, is_epoch_raised);
    }
}
