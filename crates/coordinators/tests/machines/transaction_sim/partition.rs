//! A partition that transactions write to, reduced to its producers and markers.

use std::collections::{BTreeMap, BTreeSet};

use milena_cluster::coordinator::ProducerIdentity;
use milena_coordinators::transaction::{MarkerOutcome, TransactionMarkers};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, ProducerEpoch, ProducerId};

use crate::transaction_sim::bugs::PartitionBug;

pub type TransactionUid = u64;

#[derive(Clone, Debug)]
pub struct ObservedProducer {
    pub epoch: ProducerEpoch,
    pub coordinator_epoch: LeaderEpoch,
    /// Transactions that have written since the last marker.
    pub open: BTreeSet<TransactionUid>,
}

#[derive(Clone, Debug, Default)]
pub struct TransactionalPartition {
    pub producers: BTreeMap<ProducerId, ObservedProducer>,
    pub is_down: bool,
    pub bug: PartitionBug,
    /// The producer and transactions of the last marker while only the leader has it.
    unreplicated: Option<(ProducerId, BTreeSet<TransactionUid>)>,
    /// The last marker that ended a transaction, if its version allows duplicates.
    last_marker: Option<TransactionMarkers>,
}

impl TransactionalPartition {
    pub fn new(bug: PartitionBug) -> Self {
        Self { bug, ..Self::default() }
    }

    /// Another leader takes over, without records that only the previous one had.
    pub fn lose_leader(&mut self) {
        self.is_down = true;
        if let Some((id, ended)) = self.unreplicated.take()
            && let Some(known) = self.producers.get_mut(&id)
        {
            known.open.extend(ended);
        }
    }

    fn known(&mut self, producer: ProducerIdentity) -> &mut ObservedProducer {
        self.producers.entry(producer.id).or_insert_with(|| ObservedProducer {
            epoch: producer.epoch,
            coordinator_epoch: LeaderEpoch(-1),
            open: BTreeSet::new(),
        })
    }

    pub fn write(
        &mut self,
        producer: ProducerIdentity,
        uid: TransactionUid,
    ) -> Result<(), ErrorCode> {
        if self.is_down {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        let known = self.known(producer);
        if producer.epoch < known.epoch {
            return Err(ErrorCode::INVALID_PRODUCER_EPOCH);
        }
        known.epoch = producer.epoch;
        known.open.insert(uid);
        Ok(())
    }

    /// Repeats the last marker while its producer continues. Returns whether it commits, and the
    /// transactions that it ended.
    pub fn repeat_marker(&mut self, producer: ProducerId) -> (bool, BTreeSet<TransactionUid>) {
        match self.last_marker.take_if(|markers| markers.producer.id == producer) {
            Some(markers) => (markers.is_commit, self.mark(&markers).1),
            None => (false, BTreeSet::new()),
        }
    }

    pub fn mark(
        &mut self,
        markers: &TransactionMarkers,
    ) -> (MarkerOutcome, BTreeSet<TransactionUid>) {
        let rejected = |code| (MarkerOutcome::Failed(code), BTreeSet::new());
        if self.is_down {
            return rejected(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        let bug = self.bug;
        let known = self.known(markers.producer);
        if markers.attempt.coordinator_epoch < known.coordinator_epoch {
            return rejected(ErrorCode::TRANSACTION_COORDINATOR_FENCED);
        }
        let is_strict = markers.transaction_version >= 2
            && !known.open.is_empty()
            && bug != PartitionBug::MarkerTwice;
        let epoch = markers.producer.epoch;
        if epoch < known.epoch || (is_strict && epoch == known.epoch) {
            return rejected(ErrorCode::INVALID_PRODUCER_EPOCH);
        }
        known.epoch = epoch;
        known.coordinator_epoch = markers.attempt.coordinator_epoch;
        let ended = std::mem::take(&mut known.open);
        if markers.transaction_version >= 2 && !ended.is_empty() {
            self.last_marker = Some(markers.clone());
        }
        if bug == PartitionBug::UnreplicatedMarkers {
            self.unreplicated = Some((markers.producer.id, ended.clone()));
        }
        (MarkerOutcome::Written, ended)
    }
}
