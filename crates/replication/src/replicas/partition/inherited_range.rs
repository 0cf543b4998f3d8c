//! Decides which open transactions of a log may have lost their markers.

use std::sync::atomic::{AtomicI64, Ordering};

use milena_cluster::coordinator::ProducerIdentity;
use milena_coordinators::key_migration::is_copy;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;
use milena_storage::{ActiveProducer, Log};

use super::super::context::ReplicaContext;
use super::super::planted::{DurabilityBug, MirrorBug};

/// An open transaction that began under an earlier leader, with its producer's state at one time.
#[derive(Clone, Copy, Debug)]
pub struct InheritedTransaction {
    pub(super) state: ActiveProducer,
    pub(super) first_offset: Offset,
}

impl InheritedTransaction {
    pub fn producer(&self) -> ProducerIdentity {
        ProducerIdentity { id: self.state.producer_id, epoch: self.state.producer_epoch }
    }
}

/// Transactions that began in this range of a leader's log count as inherited. Within a leader
/// epoch it only grows. Only the holder of the partition's lock changes it.
#[derive(Default)]
pub(super) struct InheritedRange {
    end: AtomicI64,
}

impl InheritedRange {
    /// Starts again with the records of earlier leader epochs, which end at `epoch_start`.
    pub(super) fn begin_epoch(&self, epoch_start: Offset) {
        self.end.store(epoch_start.0, Ordering::Release);
    }

    pub(super) fn end(&self) -> Offset {
        Offset(self.end.load(Ordering::Acquire))
    }

    /// Returns the inherited transactions that are open; none while damage may hide their markers.
    pub(super) fn open_in(&self, log: &Log) -> Vec<InheritedTransaction> {
        let end = self.end();
        if log.first_open_transaction_offset().is_none_or(|first| first >= end)
            || log.are_producers_in_doubt()
            || DurabilityBug::OrphanNotEnded.is_planted()
            || MirrorBug::NoAbort.is_planted()
        {
            return Vec::new();
        }
        let inherited = log.producers().into_iter().filter_map(|state| {
            let first_offset = state.transaction_start_offset.filter(|it| *it < end)?;
            Some(InheritedTransaction { state, first_offset })
        });
        // The key migration ends its copies itself.
        inherited.filter(|it| !is_copy(it.producer())).collect()
    }

    /// Returns a retriable error while a transaction of an earlier epoch is open. Its coordinator
    /// has ended or forgotten it.
    pub(super) fn check_no_lost_marker(
        &self,
        context: &ReplicaContext,
        log: &Log,
        producer: ProducerIdentity,
    ) -> Result<(), ErrorCode> {
        if log.open_transaction_epoch(producer.id).is_none_or(|open| open >= producer.epoch) {
            return Ok(());
        }
        let is_inherited =
            || self.open_in(log).iter().any(|it| it.state.producer_id == producer.id);
        if !is_inherited() {
            self.end.fetch_max(log.log_end_offset().0, Ordering::AcqRel);
            context.leadership_changed();
        }
        if is_inherited() { Err(ErrorCode::NOT_ENOUGH_REPLICAS) } else { Ok(()) }
    }
}
