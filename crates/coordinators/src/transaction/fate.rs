//! What has become of a transaction that is open in a partition.
//!
//! A power cut can take a commit marker of transaction version 2 from a topic that is not synced.
//! Each such transaction has an epoch of its own, so the coordinator remembers the committed
//! epochs. That history is derived from the log, and begins where compaction has ended.

use std::ops::Range;

use milena_cluster::coordinator::ProducerIdentity;
use milena_protocol::ids::{ProducerEpoch, ProducerId};
use milena_protocol::partition::TopicPartition;

use super::metadata::{RAISES_EPOCH, TransactionMetadata};
use super::state::TransactionState;

/// The number of runs of commits that are remembered for each transactional id.
const MAX_RUNS: usize = 64;

/// A transaction that is open in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenTransaction {
    pub producer: ProducerIdentity,
    pub partition: TopicPartition,
}

/// What a coordinator knows of an [`OpenTransaction`]. Of several, the greatest counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransactionFate {
    /// Its producer is not known here, or it has ended before the history begins.
    #[default]
    Unknown = 0,
    /// It is not open, and the history has no commit of it.
    Uncommitted = 1,
    Committed = 2,
    /// The coordinator will write its marker.
    Open = 3,
}

impl TransactionFate {
    /// Returns the fate with this number on the wire.
    pub fn from_number(number: i8) -> Option<Self> {
        let all = [Self::Unknown, Self::Uncommitted, Self::Committed, Self::Open];
        all.into_iter().find(|fate| *fate as i8 == number)
    }
}

/// The committed transactions of one transactional id.
#[derive(Debug)]
pub(super) struct CommitHistory {
    /// The history is complete from this producer id and epoch on.
    start: ProducerIdentity,
    /// Consecutive epochs, the oldest first.
    runs: Vec<(ProducerId, Range<ProducerEpoch>)>,
}

impl CommitHistory {
    /// Begins with the first record of the id.
    pub(super) fn begin(first: &TransactionMetadata) -> Self {
        let mut history = Self { start: first.producer, runs: Vec::new() };
        history.note(first);
        history
    }

    /// Notes the next record of the id.
    pub(super) fn note(&mut self, transaction: &TransactionMetadata) {
        let TransactionMetadata { producer, state, client_version, .. } = *transaction;
        if state.decision().or(state.outcome()) != Some(true) || client_version < RAISES_EPOCH {
            return;
        }
        // The commit has bumped the epoch.
        let committed = ProducerEpoch(producer.epoch.0.saturating_sub(1))..producer.epoch;
        match self.runs.last_mut() {
            Some((id, run))
                if *id == producer.id && (committed.start..=committed.end).contains(&run.end) =>
            {
                run.end = committed.end;
            }
            _ => self.runs.push((producer.id, committed)),
        }
        if self.runs.len() > MAX_RUNS {
            let (id, dropped) = self.runs.remove(0);
            self.start = ProducerIdentity { id, epoch: dropped.end };
        }
    }

    /// Returns the fate of a transaction, given the current state of this id.
    pub(super) fn fate(
        &self,
        current: &TransactionMetadata,
        open: &OpenTransaction,
    ) -> TransactionFate {
        let ProducerIdentity { id, epoch } = open.producer;
        let bumps = i32::from(current.producer.epoch.0) - i32::from(epoch.0);
        let is_current = bumps == 0 || bumps == 1 && current.state != TransactionState::Ongoing;
        if current.producer.id == id && is_current && current.partitions.contains(&open.partition) {
            TransactionFate::Open
        } else if self.runs.iter().any(|(known, run)| *known == id && run.contains(&epoch)) {
            TransactionFate::Committed
        } else if self.start.id == id && epoch >= self.start.epoch
            || self.start.id != id && current.producer.id == id
        {
            TransactionFate::Uncommitted
        } else {
            TransactionFate::Unknown
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.runs.capacity() * size_of::<(ProducerId, Range<ProducerEpoch>)>()
    }

    /// The producer ids of which it knows something, with repetitions.
    pub(super) fn producer_ids(&self) -> impl Iterator<Item = ProducerId> {
        self.runs.iter().map(|(id, _)| *id).chain([self.start.id])
    }
}
