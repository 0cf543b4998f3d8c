//! A compaction pass over batches that are in no local log, such as those of the remote tier.
//!
//! The caller feeds the dirty batches to [`DetachedCompaction::learn`], and then all batches from
//! the log's start to [`DetachedCompaction::filter`]. It must store the results in their order: a
//! tombstone may go only after the older values of its key have gone.
//!
//! Whenever the map is full, the caller may feed all batches up to there to
//! [`DetachedCompaction::mark`], and continue to learn in another round.

use std::collections::HashMap;

use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use milena_protocol::record::batch::Batch;
use milena_protocol::record::run::Batches;

use super::budget::CompactionBudget;
use super::expiry::{ExpiryBounds, delete_horizon};
use super::filter::{BatchRetention, FilterBuffers, FilterContext, FilterState};
use super::offsets::OffsetMap;
use super::selection::UnreadableBatch;
use super::transactions::TransactionTracker;
use crate::error::ReadError;
use crate::index::AbortedTransaction;

/// What a pass covers.
#[derive(Clone, Debug)]
pub struct DetachedPass {
    /// The offsets that no complete pass has covered. Their end is the end of this pass.
    pub dirty: std::ops::Range<Offset>,
    pub now: Timestamp,
    /// `delete.retention.ms`.
    pub delete_retention_ms: i64,
    /// The offsets of markers that must stay. Other batches at these offsets need not.
    pub pinned_markers: Vec<Offset>,
}

/// What is retained of consecutive batches.
#[derive(Clone, Debug, Default)]
pub struct FilteredBatches {
    pub records: Vec<u8>,
    /// The aborted transactions of which records are retained.
    pub aborted: Vec<AbortedTransaction>,
    pub is_changed: bool,
}

/// A pass in progress.
#[derive(Debug)]
pub struct DetachedCompaction {
    pass: DetachedPass,
    offsets: OffsetMap,
    /// Where the keys of this round begin.
    round_start: Offset,
    learning: TransactionTracker,
    walk: FilterState,
    buffers: FilterBuffers,
    next_horizon: Option<Timestamp>,
}

impl DetachedCompaction {
    /// Begins a pass, with an offset map within the budget.
    pub fn new(pass: DetachedPass, budget: &CompactionBudget) -> Self {
        let (round_start, end) = (pass.dirty.start, pass.dirty.end);
        let mut offsets = OffsetMap::within(budget, end.0.abs_diff(round_start.0), end);
        offsets.set_end(round_start);
        let walk = FilterState {
            transactions: TransactionTracker::new(Vec::new()),
            expiry: ExpiryBounds::new(pass.dirty.end, pass.dirty.start),
            // Epochs and producers are stored beside the batches, so no empty batch must show them.
            last_epoch: LeaderEpoch(i32::MAX),
        };
        let (learning, buffers) = (TransactionTracker::new(Vec::new()), FilterBuffers::default());
        Self { pass, offsets, round_start, learning, walk, buffers, next_horizon: None }
    }

    /// Notes the keys of the next dirty batches, with the aborted transactions that overlap them.
    /// Returns whether the map has room for more.
    pub fn learn(
        &mut self,
        batches: &[u8],
        aborted: &[AbortedTransaction],
    ) -> Result<bool, ReadError> {
        self.learning.extend(aborted);
        for batch in Batches::new(batches) {
            if batch.attributes().is_control() {
                self.learning.marker(&batch);
            } else if !self.learning.records(&batch) {
                let from = self.round_start;
                let fits = self.buffers.record_key_offsets(&batch, from, &mut self.offsets);
                if !fits.map_err(|UnreadableBatch| unreadable(&batch))? {
                    return Ok(false);
                }
            }
            self.offsets.set_end(batch.next_offset());
        }
        Ok(true)
    }

    /// Whether the limits of a pass allow another round.
    pub fn may_begin_round(&self) -> bool {
        self.offsets.may_begin_round()
    }

    /// Marks the records that the keys of this round supersede. Returns whether it needs the
    /// batches after these.
    pub fn mark(&mut self, batches: &[u8]) -> Result<bool, ReadError> {
        for batch in Batches::new(batches) {
            let marked = self.buffers.mark_superseded(&batch, &mut self.offsets);
            if !marked.map_err(|UnreadableBatch| unreadable(&batch))? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Begins a round, which learns from [`Self::clean_end`] on. [`Self::mark`] must have got all
    /// batches that it needs, and [`Self::may_begin_round`] must still hold.
    pub fn begin_round(&mut self) {
        assert!(self.may_begin_round(), "not all superseded records are marked");
        self.offsets.begin_round();
        self.round_start = self.offsets.end();
        self.learning = TransactionTracker::new(Vec::new());
    }

    /// Notes that the dirty part has no further batch.
    pub fn finish_learning(&mut self) {
        self.offsets.set_end(self.pass.dirty.end);
    }

    /// The offset below which the records are clean once all results are stored.
    pub fn clean_end(&self) -> Offset {
        self.offsets.end()
    }

    /// The earliest time at which another pass could remove a retained tombstone or marker.
    pub fn next_horizon(&self) -> Option<Timestamp> {
        self.next_horizon
    }

    /// Appends what is retained of the next batches to `out`.
    pub fn filter(
        &mut self,
        batches: &[u8],
        aborted: &[AbortedTransaction],
        out: &mut FilteredBatches,
    ) -> Result<(), ReadError> {
        self.walk.transactions.extend(aborted);
        let rules = FilterContext {
            offsets: &self.offsets,
            last_traces: &HashMap::new(),
            now: self.pass.now,
            delete_retention_ms: self.pass.delete_retention_ms,
            bound: self.pass.dirty.end,
        };
        for batch in Batches::new(batches) {
            let result = self.buffers.filter_batch(&batch, &mut self.walk, &rules);
            let retention = result.map_err(|UnreadableBatch| unreadable(&batch))?.retention;
            let offset = batch.base_offset();
            let is_pinned =
                batch.attributes().is_control() && self.pass.pinned_markers.contains(&offset);
            out.is_changed |= !is_pinned && retention != BatchRetention::Retain;
            let kept = match retention {
                BatchRetention::Rewrite(bytes) if !is_pinned => bytes,
                BatchRetention::Delete if !is_pinned => continue,
                _ => batch.bytes(),
            };
            out.records.extend_from_slice(kept);
            let is_its_own = |it: &&AbortedTransaction| {
                it.producer_id == batch.producer_id()
                    && (it.first_offset..it.last_offset).contains(&offset)
            };
            out.aborted.extend(aborted.iter().find(is_its_own));
            // The last record of a pass stays whatever its horizon.
            let horizon = Batches::new(kept).next().and_then(|kept| delete_horizon(&kept));
            let horizon = horizon.filter(|at| *at >= self.pass.now && !is_pinned);
            self.next_horizon = self.next_horizon.into_iter().chain(horizon).min();
        }
        Ok(())
    }
}

fn unreadable(batch: &Batch<'_>) -> ReadError {
    ReadError::Corrupt { segment: batch.base_offset(), position: 0 }
}
