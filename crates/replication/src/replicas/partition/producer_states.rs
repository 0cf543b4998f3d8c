//! What a partition knows of its producers and their transactions.

use milena_cluster::coordinator::ProducerIdentity;
use milena_coordinators::transaction::verification::VerificationGuard;
use milena_protocol::ids::{Offset, ProducerId};
use milena_protocol::record::Batch;
use milena_runtime::system::thread_work::Work;
use milena_runtime::system::watched_lock::WatchedLock;
use milena_storage::ActiveProducer;

use super::super::replica_state::ReplicaState;

/// A partition's producers. Each method takes the partition's lock once, and none appends.
pub struct ProducerStates<'a> {
    pub(super) state: &'a WatchedLock<ReplicaState>,
}

impl ProducerStates<'_> {
    /// Copies all producers that the log remembers, ordered by id.
    pub fn list(&self) -> Vec<ActiveProducer> {
        self.state.lock(Work::Describe).log.producers()
    }

    /// One producer's state, if the log remembers it.
    pub fn find(&self, producer: ProducerId) -> Option<ActiveProducer> {
        self.state.lock(Work::Describe).log.producer(producer)
    }

    /// Whether the log knows this producer. An unknown producer may start with any sequence.
    pub fn knows_producer(&self, producer: ProducerId) -> bool {
        self.state.lock(Work::Append).log.knows_producer(producer)
    }

    /// Lets a producer's next transaction skip the sequence numbers of a batch that has met an
    /// offset conflict or failed schema validation.
    pub fn spend_sequences(&self, rejected: &Batch<'_>) {
        self.state.lock(Work::Append).log.spend_sequences(rejected);
    }

    pub fn has_open_transaction(&self, producer: ProducerIdentity) -> bool {
        self.state
            .lock(Work::CheckTransaction)
            .log
            .has_open_transaction(producer.id, producer.epoch)
    }

    /// Returns a guard if this producer's write must be verified with the transaction coordinator,
    /// or `None` if its transaction is already open here. The append needs the guard.
    #[must_use]
    pub fn begin_verification(&self, producer: ProducerIdentity) -> Option<VerificationGuard> {
        let state = &mut *self.state.lock(Work::CheckTransaction);
        state.transactions.begin(&state.log, producer)
    }

    /// Whether the coordinator's verification under this guard is still valid.
    pub fn is_verified(&self, producer: ProducerIdentity, guard: VerificationGuard) -> bool {
        self.state.lock(Work::CheckTransaction).transactions.holds(producer, guard)
    }

    /// Ends a verification that the coordinator has denied for good.
    pub fn deny_verification(&self, producer: ProducerIdentity, guard: VerificationGuard) {
        self.state.lock(Work::CheckTransaction).transactions.denied(producer, guard);
    }

    /// Whether a transaction in the log has no marker.
    pub fn has_undecided_records(&self) -> bool {
        self.state.lock(Work::Describe).log.first_open_transaction_offset().is_some()
    }

    /// The producers whose open transaction began before the first record on the disk. Only decided
    /// transactions are uploaded, so unless records were deleted, this log lacks their markers.
    pub fn transactions_open_before_disk(&self) -> Vec<ActiveProducer> {
        let log = &self.state.lock(Work::Describe).log;
        let is_early =
            |first: Option<Offset>| first.is_some_and(|it| it < log.local_start_offset());
        if !is_early(log.first_open_transaction_offset()) {
            return Vec::new();
        }
        log.producers().into_iter().filter(|it| is_early(it.transaction_start_offset)).collect()
    }
}
