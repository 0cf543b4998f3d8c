//! Decides what compaction retains of one batch.
//!
//! | batch | retained |
//! |---|---|
//! | of an aborted transaction | nothing |
//! | of records | each that is the latest of its key or beyond the offset map; a tombstone until its horizon has passed |
//! | a marker | until nothing of its transaction is left and its horizon has passed |
//!
//! The first time a batch retains a tombstone, or a marker whose transaction is gone, it gets a
//! delete horizon of now plus `delete.retention.ms` (KIP-534). A batch with no records left is
//! retained as an empty batch if it carries a producer's last sequence or epoch, or starts a leader
//! epoch. See `expiry` for the further conditions on removing tombstones and markers.
//!
//! The last record before the bound of a pass is always retained, because the log, or the part
//! visible to consumers, may end there. Replicas need its batch to reach the end, and consumers
//! that advance record by record need the record. Some of those (kafka-go) restart at offset 1
//! after a response with a batch but no record.

use std::collections::HashMap;

use milena_protocol::ids::{LeaderEpoch, Offset, ProducerId, Timestamp};
use milena_protocol::record::batch::Batch;
use milena_protocol::record::compression::{Compression, CompressionError, decompress_in_budget};
use milena_protocol::record::rebuild::{self, Kept, RebuildError, stream};
use milena_protocol::record::record::Record;

use super::expiry::{ExpiryBounds, delete_horizon, is_expired};
use super::offsets::OffsetMap;
use super::selection::{RecordSelection, RecordSummary, UnreadableBatch, outline};
use super::transactions::TransactionTracker;
use crate::index::AbortedTransaction;
use crate::index::producers::LastTrace;

/// Batches that decompress to more than this are read one record at a time.
const IN_MEMORY_BYTES: usize = 4 << 20;
/// A batch with a record larger than this is retained unchanged, as are all later tombstones.
pub(super) const PLAIN_LIMIT_BYTES: usize = 32 << 20;

/// Buffers that are reused across batches.
#[derive(Debug, Default)]
pub(super) struct FilterBuffers {
    plain: Vec<u8>,
    outlines: Vec<RecordSummary>,
    kept: Vec<bool>,
    records: Vec<u8>,
    batch: Vec<u8>,
}

/// The inputs that decide which records are retained.
#[derive(Clone, Copy, Debug)]
pub(super) struct FilterContext<'r> {
    pub(super) offsets: &'r OffsetMap,
    pub(super) last_traces: &'r HashMap<ProducerId, LastTrace>,
    pub(super) now: Timestamp,
    pub(super) delete_retention_ms: i64,
    /// The offset from which nothing may be compacted in this pass.
    pub(super) bound: Offset,
}

/// The state that a pass carries from batch to batch.
#[derive(Debug)]
pub(super) struct FilterState {
    pub(super) transactions: TransactionTracker,
    pub(super) expiry: ExpiryBounds,
    /// The first batch of a later leader epoch is retained, if only empty, so that the epochs can
    /// be rebuilt.
    pub(super) last_epoch: LeaderEpoch,
}

/// The outcome of filtering a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BatchRetention<'s> {
    Retain,
    /// It is replaced by this batch.
    Rewrite(&'s [u8]),
    Delete,
}

/// The decision for a batch. For the abort marker of a transaction that still had batches, it
/// includes that transaction.
#[derive(Clone, Copy, Debug)]
pub(super) struct FilterResult<'s> {
    pub(super) retention: BatchRetention<'s>,
    pub(super) aborts: Option<AbortedTransaction>,
}

impl FilterBuffers {
    /// Returns the decompressed records of a batch, or `None` if they are too large.
    pub(super) fn plain<'p>(
        plain: &'p mut Vec<u8>,
        batch: &Batch<'p>,
    ) -> Result<Option<&'p [u8]>, UnreadableBatch> {
        match batch.attributes().codec().ok_or(UnreadableBatch)? {
            Compression::None => Ok(Some(batch.records_bytes())),
            codec => {
                match decompress_in_budget(codec, batch.records_bytes(), IN_MEMORY_BYTES, plain) {
                    // The buffer belongs to the budget of the pass.
                    Ok(_) => Ok(Some(plain)),
                    Err(CompressionError::TooLarge { .. }) => Ok(None),
                    Err(CompressionError::Corrupt(_)) => Err(UnreadableBatch),
                }
            }
        }
    }

    /// Puts the last offset of each key of a batch into the map. Returns whether all fitted; if
    /// not, the map covers the log up to the first record that did not.
    pub(super) fn record_key_offsets(
        &mut self,
        batch: &Batch<'_>,
        from: Offset,
        offsets: &mut OffsetMap,
    ) -> Result<bool, UnreadableBatch> {
        let mut has_room = true;
        self.visit_summaries(batch, offsets, |record, offsets| {
            if let Some(key) = record.key
                && has_room
                && record.offset >= from
                && !offsets.put(key, record.offset)
            {
                offsets.set_end(record.offset);
                has_room = false;
            }
        })?;
        Ok(has_room)
    }

    /// Puts the tombstones of a batch into the map, up to half of its capacity, and lowers the
    /// bound to the first one that does not fit.
    pub(super) fn record_tombstones(
        &mut self,
        batch: &Batch<'_>,
        offsets: &mut OffsetMap,
        expiry: &mut ExpiryBounds,
    ) -> Result<(), UnreadableBatch> {
        let is_complete = self.visit_summaries(batch, offsets, |record, offsets| {
            if let Some(key) = record.key
                && !record.has_value
                && (expiry.mapped_end..expiry.tombstones).contains(&record.offset)
                && (offsets.is_half_full() || !offsets.put(key, record.offset))
            {
                expiry.keep_tombstones_from(record.offset);
            }
        })?;
        if !is_complete {
            expiry.keep_tombstones_from(batch.base_offset());
        }
        Ok(())
    }

    /// Marks the records of a batch that the map's keys supersede. Returns whether to go on with
    /// the next batch: it may be covered by the map, and another round is still possible.
    pub(super) fn mark_superseded(
        &mut self,
        batch: &Batch<'_>,
        offsets: &mut OffsetMap,
    ) -> Result<bool, UnreadableBatch> {
        if !batch.attributes().is_control() && batch.record_count() > 0 {
            self.visit_summaries(batch, offsets, |record, offsets| {
                if let Some(key) = record.key {
                    offsets.mark_if_superseded(key, record.offset);
                }
            })?;
        }
        Ok(batch.next_offset() < offsets.end() && offsets.may_begin_round())
    }

    /// Visits the records of a batch. Returns false if a record is too large to read.
    fn visit_summaries(
        &mut self,
        batch: &Batch<'_>,
        offsets: &mut OffsetMap,
        mut visit: impl FnMut(RecordSummary, &mut OffsetMap),
    ) -> Result<bool, UnreadableBatch> {
        let Some(plain) = Self::plain(&mut self.plain, batch)? else {
            self.plain = Vec::new();
            return is_within_limit(stream::visit_records(batch, PLAIN_LIMIT_BYTES, |record| {
                visit(RecordSummary::of(batch, record, offsets), offsets);
            }));
        };
        outline(batch, plain, offsets, &mut self.outlines)?;
        self.outlines.iter().for_each(|record| visit(*record, offsets));
        Ok(true)
    }

    /// Decides whether to retain, rewrite or delete a batch.
    pub(super) fn filter_batch(
        &mut self,
        batch: &Batch<'_>,
        walk: &mut FilterState,
        rules: &FilterContext<'_>,
    ) -> Result<FilterResult<'_>, UnreadableBatch> {
        let FilterState { transactions, expiry, last_epoch } = walk;
        let is_last = batch.next_offset() >= rules.bound;
        let begins_epoch = batch.leader_epoch() > *last_epoch;
        *last_epoch = batch.leader_epoch().max(*last_epoch);
        let must_leave_trace = is_last || begins_epoch || is_last_trace(batch, rules);
        if !batch.attributes().is_control() {
            let is_aborted = transactions.records(batch);
            let fate = if is_aborted && is_last && batch.record_count() > 0 {
                // An open transaction may start after it, with its own marker coming later.
                self.keep_end(batch)?
            } else if is_aborted || batch.record_count() == 0 {
                self.without_records(batch, must_leave_trace)
            } else {
                self.keep_last_records(batch, rules, expiry, must_leave_trace)?
            };
            return Ok(FilterResult { retention: fate, aborts: None });
        }
        let marker = transactions.marker(batch);
        let horizon = delete_horizon(batch);
        let is_due = marker.may_go && is_expired(batch, rules.now) && !is_last;
        let is_replicated = batch.last_offset() < expiry.markers;
        expiry.retained += u64::from(is_due && !is_replicated);
        let fate = if batch.record_count() == 0 || (is_due && is_replicated) {
            self.without_records(batch, must_leave_trace)
        } else if marker.may_go && horizon.is_none() {
            self.set_delete_horizon(batch, rules)?
        } else {
            BatchRetention::Retain
        };
        Ok(FilterResult { retention: fate, aborts: marker.aborts })
    }

    fn without_records(&mut self, batch: &Batch<'_>, must_leave_trace: bool) -> BatchRetention<'_> {
        if !must_leave_trace {
            return BatchRetention::Delete;
        }
        rebuild::empty(batch, &mut self.batch);
        if self.batch == batch.bytes() {
            BatchRetention::Retain
        } else {
            BatchRetention::Rewrite(&self.batch)
        }
    }

    /// Retains only the last record of a batch.
    fn keep_end(&mut self, batch: &Batch<'_>) -> Result<BatchRetention<'_>, UnreadableBatch> {
        let count = usize::try_from(batch.record_count()).unwrap_or(0);
        let Some(plain) = Self::plain(&mut self.plain, batch)?.filter(|_| count > 1) else {
            return Ok(BatchRetention::Retain);
        };
        self.kept.clear();
        self.kept.resize(count - 1, false);
        self.kept.push(true);
        let kept = Kept { records: &self.kept, delete_horizon: delete_horizon(batch) };
        rebuild::rebuild(batch, plain, kept, &mut self.records, &mut self.batch)
            .map_err(|_| UnreadableBatch)?;
        Ok(BatchRetention::Rewrite(&self.batch))
    }

    /// Sets the delete horizon of a marker and leaves it otherwise unchanged.
    fn set_delete_horizon(
        &mut self,
        batch: &Batch<'_>,
        rules: &FilterContext<'_>,
    ) -> Result<BatchRetention<'_>, UnreadableBatch> {
        self.kept.clear();
        self.kept.resize(usize::try_from(batch.record_count()).unwrap_or(0), true);
        let kept = Kept { records: &self.kept, delete_horizon: Some(new_horizon(rules)) };
        let plain = batch.records_bytes();
        rebuild::rebuild(batch, plain, kept, &mut self.records, &mut self.batch)
            .map_err(|_| UnreadableBatch)?;
        Ok(BatchRetention::Rewrite(&self.batch))
    }

    fn keep_last_records(
        &mut self,
        batch: &Batch<'_>,
        rules: &FilterContext<'_>,
        expiry: &mut ExpiryBounds,
        must_leave_trace: bool,
    ) -> Result<BatchRetention<'_>, UnreadableBatch> {
        let mut selection =
            RecordSelection::new(batch, rules.offsets, rules.now, rules.bound, expiry);
        let plain = Self::plain(&mut self.plain, batch)?;
        let summarize = |record: &Record<'_>| RecordSummary::of(batch, record, rules.offsets);
        if let Some(plain) = plain {
            outline(batch, plain, rules.offsets, &mut self.outlines)?;
            self.kept.clear();
            self.kept.extend(self.outlines.iter().map(|record| selection.select(record)));
        } else if !is_within_limit(stream::visit_records(batch, PLAIN_LIMIT_BYTES, |record| {
            selection.select(&summarize(record));
        }))? {
            expiry.keep_tombstones_from(batch.base_offset());
            return Ok(BatchRetention::Retain);
        }
        expiry.retained += selection.expired;
        let horizon = delete_horizon(batch);
        // The time counts from the pass that removes the older values.
        let needs_horizon = selection.has_tombstones
            && horizon.is_none()
            && batch.next_offset() <= rules.offsets.end();
        if selection.kept == 0 {
            return Ok(self.without_records(batch, must_leave_trace));
        }
        if selection.kept == batch.record_count() && !needs_horizon {
            return Ok(BatchRetention::Retain);
        }
        let delete_horizon = if needs_horizon { Some(new_horizon(rules)) } else { horizon };
        let rebuilt = if let Some(plain) = plain {
            let kept = Kept { records: &self.kept, delete_horizon };
            rebuild::rebuild(batch, plain, kept, &mut self.records, &mut self.batch)
        } else {
            let is_kept = |record: &Record<'_>| selection.is_kept(&summarize(record));
            stream::rebuild(batch, PLAIN_LIMIT_BYTES, is_kept, delete_horizon, &mut self.batch)
        };
        if !is_within_limit(rebuilt)? {
            expiry.keep_tombstones_from(batch.base_offset());
            return Ok(BatchRetention::Retain);
        }
        Ok(BatchRetention::Rewrite(&self.batch))
    }
}

fn is_within_limit(result: Result<(), RebuildError>) -> Result<bool, UnreadableBatch> {
    match result {
        Ok(()) => Ok(true),
        Err(RebuildError::TooLarge) => Ok(false),
        Err(_) => Err(UnreadableBatch),
    }
}

fn is_last_trace(batch: &Batch<'_>, rules: &FilterContext<'_>) -> bool {
    match rules.last_traces.get(&batch.producer_id()) {
        Some(LastTrace::Data { last_offset }) => batch.last_offset() == *last_offset,
        Some(LastTrace::Marker { epoch }) => {
            batch.attributes().is_control() && batch.producer_epoch() == *epoch
        }
        None => false,
    }
}

fn new_horizon(rules: &FilterContext<'_>) -> Timestamp {
    Timestamp(rules.now.0.saturating_add(rules.delete_retention_ms.max(0)))
}
