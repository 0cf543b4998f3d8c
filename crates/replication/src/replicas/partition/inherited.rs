//! Transactions that were open when this broker began to lead.
//!
//! Most of them continue. But a power cut may have taken the marker of one, which no coordinator
//! writes again. The broker finds out how such a transaction has ended, and appends its marker
//! here. Until then, the producer's later transactions wait, or their marker would decide it too.
//! An open transaction that a later epoch of its producer meets is treated the same way.

use milena_coordinators::transaction::TransactionFate;
use milena_protocol::ids::{LeaderEpoch, Timestamp};
use milena_runtime::system::thread_work::Work;

pub use super::inherited_range::InheritedTransaction;
use super::{AppendReceipt, Partition, ProduceError, TxnMarker};

impl Partition {
    /// Whether this broker leads, and may have inherited a transaction that is still open. Takes no
    /// lock. A mirror gets its markers from its source.
    pub fn may_have_inherited_transactions(&self) -> bool {
        self.is_leading() && self.last_stable_offset() < self.inherited.end() && !self.is_mirror()
    }

    /// Returns the inherited transactions that are open; none while damage may hide their markers.
    pub fn inherited_transactions(&self) -> Vec<InheritedTransaction> {
        let state = self.lock_unless_stuck(Work::CheckTransaction);
        state.map(|state| self.inherited.open_in(&state.log)).unwrap_or_default()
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
        } else if let Err(error) = self.lost_records().report_damage(&format!(
            "{name} is aborted, because no coordinator knows whether it was committed"
        )) {
            error!(partition = %self, %error, "cannot write the report of lost records");
        }
        Ok(receipt)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use milena_protocol::error_code::ErrorCode;
    use milena_protocol::ids::{
        NodeId, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, Uuid,
    };
    use milena_protocol::record::batch::patch;
    use milena_protocol::record::{BatchBuilder, BatchOptions};
    use milena_storage::{DirectoryOptions, Log, LogConfig, LogDirectory, RealDisk, single_batch};

    use super::*;
    use crate::replicas::error_codes::produce_code;

    fn open_log(root: &Path) -> (LogDirectory, Log) {
        let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
        let directory = LogDirectory::open(root, options, Arc::new(RealDisk)).unwrap();
        let (id, index) = (Uuid::from_u128(9 << 64), PartitionIndex(0));
        let log = directory.open_log("t", id, index, LogConfig::default()).unwrap();
        (directory, log)
    }

    fn transactional_batch(producer: i64, epoch: i16) -> Vec<u8> {
        let mut batch = BatchBuilder::new(BatchOptions {
            producer_id: ProducerId(producer),
            producer_epoch: ProducerEpoch(epoch),
            base_sequence: Sequence(0),
            is_transactional: true,
            ..Default::default()
        });
        batch.append(Timestamp(1), None, Some(b"v"), &[]);
        batch.build().unwrap().to_vec()
    }

    fn inherited_ids(partition: &Partition) -> Vec<i64> {
        partition.inherited_transactions().iter().map(|it| it.producer().id.0).collect()
    }

    /// No transaction coordinator knows its producer, so it would be aborted.
    #[test]
    fn a_copy_of_the_key_migration_does_not_count_as_inherited() {
        let root = tempfile::tempdir().unwrap();
        let (directory, mut log) = open_log(root.path());
        for (offset, producer) in [(0, 1 << 62), (1, 7)] {
            let mut batch = transactional_batch(producer, 0);
            patch::place(&mut batch, Offset(offset), LeaderEpoch(0));
            log.append_as_follower(&batch, Timestamp(1)).unwrap();
        }
        assert_eq!(inherited_ids(&Partition::led_alone(directory.id(), log)), [7]);
    }

    #[test]
    fn an_inherited_transaction_is_ended_only_in_its_listed_state() {
        let root = tempfile::tempdir().unwrap();
        let (directory, mut log) = open_log(root.path());
        let mut batch = transactional_batch(7, 0);
        patch::place(&mut batch, Offset(0), LeaderEpoch(0));
        log.append_as_follower(&batch, Timestamp(1)).unwrap();
        let partition = Partition::led_alone(directory.id(), log);
        let listed = partition.inherited_transactions()[0];
        assert_eq!(partition.producer_states().find(ProducerId(7)), Some(listed.state));
        let end =
            || partition.end_inherited(&listed, TransactionFate::Committed, Timestamp(1)).map(drop);
        end().unwrap();
        assert_eq!(produce_code(&end().unwrap_err()), ErrorCode::INVALID_TXN_STATE);
    }

    /// Its coordinator has forgotten it, as after an unclean election on another broker.
    #[test]
    fn a_later_epoch_waits_for_a_transaction_that_began_under_this_leader() {
        let root = tempfile::tempdir().unwrap();
        let (directory, log) = open_log(root.path());
        let partition = Partition::led_alone(directory.id(), log);
        let append = |epoch| {
            let batch = transactional_batch(7, epoch);
            let appended = partition.append_as_leader(single_batch(&batch)?, 1, Timestamp(1), None);
            appended.map(drop)
        };
        append(0).unwrap();
        assert!(!partition.may_have_inherited_transactions());
        assert_eq!(produce_code(&append(1).unwrap_err()), ErrorCode::NOT_ENOUGH_REPLICAS);
        assert!(partition.may_have_inherited_transactions());
        assert_eq!(inherited_ids(&partition), [7]);
    }
}
