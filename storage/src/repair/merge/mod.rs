//! Rebuilds a compacted log from all its replicas at once, each of which may be damaged.
//!
//! Every replica has the latest record of each key. One that lacks a tombstone also lacks the older
//! values of its key, and one that lacks a marker lacks the batches of its transaction. So, among
//! the replicas that can be read at an offset, the merge keeps
//!
//! * a record only if all have it, and
//! * a tombstone or a marker if any has it.
//!
//! The result lacks a tombstone only together with its values, provided that one replica can be
//! read at the offsets of both. That holds for any two offsets if each is intact on two of three
//! replicas. The merge checks it at every offset that has no record, and fails otherwise.

mod cursor;
mod versions;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use cursor::{ReplicaCursor, ReplicaView};
use milena_protocol::ids::{Offset, ProducerId};
use milena_protocol::record::batch::Batch;
use versions::{MergedBatch, Replicas};

use super::error::RepairError;
use super::rules::{RepairRules, SafeRepairRules};
use super::session::LogRepair;
use crate::log::reader::LogReader;

const LOCAL: Replicas = 1;

/// A merge in progress. Its methods block; none needs the partition's lock. Dropping it leaves the
/// log as it was.
#[derive(Debug)]
pub struct LogMerge<R = SafeRepairRules> {
    log: LogReader,
    rebuild: LogRepair<R>,
    /// This replica, then the others.
    cursors: Vec<ReplicaCursor>,
    /// The offsets that are left to merge.
    offsets: Range<Offset>,
    /// The end of the last batch that was merged.
    batches_end: Offset,
    evidence: MergeEvidence,
}

/// What a merge must remember of the offsets so far.
#[derive(Debug, Default)]
struct MergeEvidence {
    /// The replicas that are known to lack values whenever they lack a tombstone.
    reliable: Replicas,
    /// The different sets of replicas from which records were kept.
    kept_from: BTreeSet<Replicas>,
    /// For transactions of which only some replicas have a tombstone: those that are sure to
    /// supply the marker too.
    awaited_markers: BTreeMap<ProducerId, Replicas>,
}

impl LogMerge {
    /// Starts replacing all sealed segments, with the help of so many other replicas.
    pub fn begin(log: &LogReader, other_replicas: usize) -> Result<Self, RepairError> {
        Self::begin_with_rules(log, other_replicas)
    }
}

impl<R: RepairRules> LogMerge<R> {
    /// As [`begin`](LogMerge::begin) under other rules, for the simulation.
    pub fn begin_with_rules(log: &LogReader, other_replicas: usize) -> Result<Self, RepairError> {
        let (rebuild, state) = (LogRepair::<R>::rebuild_with_rules(log)?, log.state());
        let Range { start, end } = rebuild.rules().offsets;
        let count = other_replicas.saturating_add(1).min(Replicas::BITS as usize);
        let reliable = if state.may_be_mixed() { !LOCAL } else { Replicas::MAX };
        Ok(Self {
            log: log.clone(),
            cursors: vec![ReplicaCursor::default(); count],
            offsets: rebuild.next_offset().unwrap_or(end)..end,
            batches_end: start,
            evidence: MergeEvidence { reliable, ..MergeEvidence::default() },
            rebuild,
        })
    }

    /// Merges the batches received so far. Returns the index of the other replica to fetch from
    /// next, and the offset; `None` once the merge can be committed.
    ///
    /// # Errors
    /// [`RepairError::Rejected`] if too few replicas can be read.
    pub fn next_fetch(&mut self) -> Result<Option<(usize, Offset)>, RepairError> {
        while !self.offsets.is_empty() {
            for (index, cursor) in self.cursors.iter_mut().enumerate() {
                match (cursor.next_fetch(&self.offsets, self.batches_end), index.checked_sub(1)) {
                    (None, _) => {}
                    (Some(offset), Some(other)) => return Ok(Some((other, offset))),
                    (Some(_), None) => cursor.read_local(&self.log, &self.offsets)?,
                }
            }
            self.merge_next()?;
        }
        Ok(None)
    }

    /// Adds what a replica returned for [`next_fetch`](Self::next_fetch): nothing if it is damaged
    /// at that offset, does not have it, or is unavailable.
    pub fn accept(&mut self, replica: usize, records: &[u8]) {
        if let Some(cursor) = self.cursors.get_mut(replica + 1) {
            cursor.accept::<R>(records, &self.offsets, self.rebuild.rules());
        }
    }

    /// Merges the gap or the batch at the first offset.
    fn merge_next(&mut self) -> Result<(), RepairError> {
        let (next, mut gap_end) = (self.offsets.start, self.offsets.end);
        let (mut readable, mut versions) = (0, Vec::<(Replicas, Batch<'_>)>::new());
        let mut next_batch = self.offsets.end;
        for (index, cursor) in self.cursors.iter().enumerate() {
            match cursor.view(next) {
                ReplicaView::Unreadable { end } => {
                    gap_end = gap_end.min(end);
                    continue;
                }
                ReplicaView::Gap { end } => next_batch = next_batch.min(end),
                ReplicaView::Batch(batch) => versions.push((1 << index, batch)),
            }
            readable |= 1 << index;
        }
        if readable == 0 {
            return Err(RepairError::Rejected("no replica has an intact copy of some offsets"));
        }
        self.evidence.note_readable::<R>(readable)?;
        let Some((_, first)) = versions.first() else {
            self.offsets.start = gap_end.min(next_batch);
            return self.evidence.check_gap::<R>(readable);
        };
        let offsets = |batch: &Batch<'_>| batch.base_offset()..batch.next_offset();
        let end = first.next_offset();
        if end > next_batch || versions.iter().any(|(_, other)| offsets(other) != offsets(first)) {
            return Err(RepairError::Rejected("their batches have different boundaries"));
        }
        let is_covered = |lacking| self.evidence.is_covered_by(lacking);
        let merged = versions::merge::<R>(&versions, readable, &is_covered)?;
        self.evidence.note_batch::<R>(first, &merged, readable)?;
        if let Some((batch, _)) = merged.bytes.as_ref().and_then(|it| Batch::parse(it).ok()) {
            self.rebuild.push(&batch)?;
        }
        (self.offsets.start, self.batches_end) = (end, end);
        Ok(())
    }

    /// Swaps the merged segments in, as [`LogRepair::commit`] does.
    pub fn commit(mut self) -> Result<Range<Offset>, RepairError> {
        if self.offsets.is_empty() {
            self.rebuild.complete();
        }
        self.rebuild.commit()
    }
}

impl MergeEvidence {
    /// Whether each record that was kept so far is on one of these replicas.
    fn is_covered_by(&self, replicas: Replicas) -> bool {
        self.kept_from.iter().all(|holders| holders & replicas & self.reliable != 0)
    }

    /// Checks an offset for which none of the readable replicas has a record.
    fn check_gap<R: RepairRules>(&self, readable: Replicas) -> Result<(), RepairError> {
        match R::may_leave_gap(self.is_covered_by(readable)) {
            true => Ok(()),
            false => Err(RepairError::Rejected("a tombstone may be in the damage of one of them")),
        }
    }

    fn note_readable<R: RepairRules>(&mut self, readable: Replicas) -> Result<(), RepairError> {
        for holders in self.awaited_markers.values_mut() {
            *holders &= readable;
            if !R::may_leave_gap(*holders != 0) {
                return Err(RepairError::Rejected("a marker may be in the damage of one of them"));
            }
        }
        Ok(())
    }

    fn note_batch<R: RepairRules>(
        &mut self,
        batch: &Batch<'_>,
        merged: &MergedBatch<'_>,
        readable: Replicas,
    ) -> Result<(), RepairError> {
        if merged.has_gap {
            self.check_gap::<R>(readable)?;
        }
        if batch.attributes().is_control() {
            self.awaited_markers.remove(&batch.producer_id());
            return Ok(());
        }
        if merged.has_common_part {
            self.kept_from.insert(readable);
        }
        if let Some(holders) = merged.tombstone_holders {
            *self.awaited_markers.entry(batch.producer_id()).or_default() |= holders;
        }
        Ok(())
    }
}
