//! Tracks open transactions while walking a log from its start, to determine whether a batch
//! belongs to an aborted one.
//!
//! The records of an aborted transaction may be removed immediately. Its marker is retained if this
//! walk saw a batch of the transaction; a later walk that sees none may remove it too.

use std::collections::{HashMap, HashSet};

use milena_protocol::ids::{Offset, ProducerId};
use milena_protocol::record::batch::Batch;
use milena_protocol::record::control::ControlType;
use milena_protocol::record::record::Records;

use crate::index::AbortedTransaction;

/// The state of a walk.
#[derive(Debug)]
pub(super) struct TransactionTracker {
    /// Sorted by first offset; those before `next` have started.
    aborted: Vec<AbortedTransaction>,
    next: usize,
    /// Aborted transactions that are open at the current offset, and whether a batch of each was
    /// seen.
    open_aborted: HashMap<ProducerId, (AbortedTransaction, bool)>,
    /// Producers with a batch seen since their last marker.
    open_committed: HashSet<ProducerId>,
}

/// The classification of a control batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MarkerFate {
    /// Whether no batch of its transaction was seen.
    pub(super) may_go: bool,
    /// The transaction that it aborts, if a batch of it was seen.
    pub(super) aborts: Option<AbortedTransaction>,
}

impl TransactionTracker {
    /// Creates a tracker for a range with these aborted transactions.
    pub(super) fn new(mut aborted: Vec<AbortedTransaction>) -> Self {
        aborted.sort_by_key(|transaction| transaction.first_offset);
        Self { aborted, next: 0, open_aborted: HashMap::new(), open_committed: HashSet::new() }
    }

    /// Adds the aborted transactions that overlap the next batches, some of which may be known.
    pub(super) fn extend(&mut self, aborted: &[AbortedTransaction]) {
        let known = self.aborted.last().map(|last| last.first_offset);
        // The last one stays as the bound of those that are known.
        let begun = self.next.saturating_sub(1);
        self.aborted.drain(..begun);
        self.next -= begun;
        self.aborted.extend(aborted.iter().filter(|new| Some(new.first_offset) > known));
        self.aborted.sort_by_key(|transaction| transaction.first_offset);
    }

    fn begin_up_to(&mut self, offset: Offset) {
        while let Some(transaction) = self.aborted.get(self.next)
            && transaction.first_offset <= offset
        {
            self.open_aborted.entry(transaction.producer_id).or_insert((*transaction, false));
            self.next += 1;
        }
    }

    /// Processes a data batch and returns whether it belongs to an aborted transaction.
    pub(super) fn records(&mut self, batch: &Batch<'_>) -> bool {
        self.begin_up_to(batch.last_offset());
        if !batch.attributes().is_transactional() {
            return false;
        }
        if let Some((_, was_there)) = self.open_aborted.get_mut(&batch.producer_id()) {
            *was_there = true;
            return true;
        }
        self.open_committed.insert(batch.producer_id());
        false
    }

    /// Processes a control batch.
    pub(super) fn marker(&mut self, batch: &Batch<'_>) -> MarkerFate {
        self.begin_up_to(batch.last_offset());
        let producer_id = batch.producer_id();
        let (may_go, aborts) = match control_type(batch) {
            // Compaction removed its record earlier, and its transaction before that.
            None if batch.record_count() == 0 => (true, None),
            Some(ControlType::Abort) => {
                let open = self.open_aborted.remove(&producer_id);
                let aborts =
                    open.and_then(|(transaction, was_there)| was_there.then_some(transaction));
                let has_unindexed_batches = self.open_committed.remove(&producer_id);
                (aborts.is_none() && !has_unindexed_batches, aborts)
            }
            Some(ControlType::Commit) => (!self.open_committed.remove(&producer_id), None),
            _ => (false, None),
        };
        MarkerFate { may_go, aborts }
    }
}

fn control_type(batch: &Batch<'_>) -> Option<ControlType> {
    let record = Records::new(batch.records_bytes(), batch.record_count()).next()?.ok()?;
    ControlType::from_key(record.key?)
}
