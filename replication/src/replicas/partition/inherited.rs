//! Transactions that were open when this broker began to lead.
//!
//! Most of them continue. But a power cut may have taken the marker of one, which no coordinator
//! writes again. The broker finds out how such a transaction has ended, and appends its marker
//! here. Until then, the producer's later transactions wait, or their marker would decide it too.

use milena_cluster::coordinator::ProducerIdentity;
use milena_coordinators::key_migration::is_copy;
use milena_coordinators::transaction::TransactionFate;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use milena_storage::{ActiveProducer, Log};

use super::super::planted::{DurabilityBug, MirrorBug};
use super::{AppendReceipt, Partition, ProduceError, TxnMarker};
use crate::system::thread_work::Work;

/// An open transaction that began under an earlier leader, with its producer's state at one time.
#[derive(Clone, Copy, Debug)]
pub struct InheritedTransaction {
    state: ActiveProducer,
    first_offset: Offset,
}

impl InheritedTransaction {
    pub fn producer(&self) -> ProducerIdentity {
        ProducerIdentity { id: self.state.producer_id, epoch: self.state.producer_epoch }
    }
}

impl Partition {
    /// Whether this broker leads, and may have inherited a transaction that is still open. Takes no
    /// lock. A mirror gets its markers from its source.
    pub fn may_have_inherited_transactions(&self) -> bool {
        self.is_leading()
            && self.last_stable_offset() < self.leadership.epoch_start()
            && !self.is_mirror()
    }

    /// Returns the inherited transactions that are open; none while damage may hide their markers.
    pub fn inherited_transactions(&self) -> Vec<InheritedTransaction> {
        let state = self.state.lock_unless_stuck(Work::CheckTransaction);
        state.map(|state| self.inherited_in(&state.log)).unwrap_or_default()
    }

    fn inherited_in(&self, log: &Log) -> Vec<InheritedTransaction> {
        let epoch_start = self.leadership.epoch_start();
        if log.first_open_transaction_offset().is_none_or(|first| first >= epoch_start)
            || log.are_producers_in_doubt()
            || DurabilityBug::OrphanNotEnded.is_planted()
            || MirrorBug::NoAbort.is_planted()
        {
            return Vec::new();
        }
        let inherited = log.producers().into_iter().filter_map(|state| {
            let first_offset = state.transaction_start_offset.filter(|it| *it < epoch_start)?;
            Some(InheritedTransaction { state, first_offset })
        });
        // The key migration ends its copies itself.
        inherited.filter(|it| !is_copy(it.producer())).collect()
    }

    /// Returns a retriable error while an inherited transaction of an earlier epoch is open.
    pub(super) fn check_no_lost_marker(
        &self,
        log: &Log,
        producer: ProducerIdentity,
    ) -> Result<(), ErrorCode> {
        if self.last_stable_offset() >= self.leadership.epoch_start() {
            return Ok(());
        }
        let is_earlier = |it: &InheritedTransaction| {
            it.state.producer_id == producer.id && it.state.producer_epoch < producer.epoch
        };
        match self.inherited_in(log).iter().any(is_earlier) {
            true => Err(ErrorCode::NOT_ENOUGH_REPLICAS),
            false => Ok(()),
        }
    }

    /// Appends the marker of a transaction that its coordinator has ended, or does not know. It
    /// aborts unless the transaction is known to have committed. May block.
    ///
    /// # Errors
    /// INVALID_TXN_STATE if the producer's state has changed since the transaction was listed, so
    /// that `fate` may be outdated. Else as [`Partition::append_marker`].
    pub fn end_inherited(
        &self,
        transaction: &InheritedTransaction,
        fate: TransactionFate,
        now: Timestamp,
    ) -> Result<AppendReceipt, ProduceError> {
        assert_ne!(fate, TransactionFate::Open, "a transaction is ended without its coordinator");
        let InheritedTransaction { state, first_offset } = *transaction;
        let marker = TxnMarker {
            producer: transaction.producer(),
            is_commit: fate == TransactionFate::Committed,
            coordinator_epoch: LeaderEpoch(state.coordinator_epoch.max(0)),
            is_raised: false,
        };
        let receipt = self.append_marker_if(marker, Some(state), now)?;
        let name =
            format!("the transaction of producer {} at offset {first_offset}", state.producer_id);
        if marker.is_commit {
            info!(partition = %self, "restored the commit marker of {name}");
        } else if fate == TransactionFate::Uncommitted {
            warn!(partition = %self, "aborted {name}, which its coordinator has not committed");
        } else if let Err(error) = self.report_damage(&format!(
            "{name} is aborted, because no coordinator knows whether it was committed"
        )) {
            error!(partition = %self, %error, "cannot write the report of lost records");
        }
        Ok(receipt)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use milena_protocol::ids::{NodeId, PartitionIndex, ProducerEpoch, ProducerId, Uuid};
    use milena_protocol::record::{BatchBuilder, BatchOptions};
    use milena_storage::{DirectoryOptions, LogConfig, LogDirectory, RealDisk};

    use super::*;

    /// No transaction coordinator knows its producer, so it would be aborted.
    #[test]
    fn a_copy_of_the_key_migration_does_not_count_as_inherited() {
        let root = tempfile::tempdir().unwrap();
        let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
        let directory = LogDirectory::open(root.path(), options, Arc::new(RealDisk)).unwrap();
        let (id, index) = (Uuid::from_u128(9 << 64), PartitionIndex(0));
        let mut log = directory.open_log("t", id, index, LogConfig::default()).unwrap();
        for (offset, producer) in [(0, 1 << 62), (1, 7)] {
            let mut batch = BatchBuilder::new(BatchOptions {
                producer_id: ProducerId(producer),
                producer_epoch: ProducerEpoch(0),
                is_transactional: true,
                ..Default::default()
            });
            batch.append(Timestamp(1), None, Some(b"v"), &[]);
            let mut batch = batch.build().unwrap().to_vec();
            milena_protocol::record::batch::patch::place(
                &mut batch,
                Offset(offset),
                LeaderEpoch(0),
            );
            log.append_as_follower(&batch, Timestamp(1)).unwrap();
        }
        let inherited = Partition::led_alone(directory.id(), log).inherited_transactions();
        assert_eq!(inherited.iter().map(|it| it.producer().id.0).collect::<Vec<_>>(), [7]);
    }
}
