//! All that one cluster has committed in a partition, and the invariants of each new batch.
//!
//! | Invariant | What holds |
//! | --- | --- |
//! | V1 | A batch that producers did not write here was committed at the source, unchanged |
//! | V2 | A mirror has no gap that the source lacks, unless an operator has accepted it |
//! | V3 | A writable partition takes no batch from the source |
//! | V6 | The first local record finds no open mirrored transaction, and no mirrored state |
//! | V7 | A promoted mirror has all records, and its source takes no more |
//! | V8 | A cut removes only batches that the source lacks |
//! | replicas | All replicas commit the same batch at an offset, unless an election was unclean |

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::rc::Rc;

use milena_cluster::mirror::ledger::{MirroredTopic, TailCut};
use milena_protocol::ids::Uuid;

use super::batches::{Outcomes, SeenBatch};

#[derive(Debug, Default)]
pub(super) struct PartitionHistory {
    /// The cluster, the topic and the index, for messages.
    pub(super) name: String,
    /// The highest that the metadata has had.
    pub(super) leader_epoch: i32,
    /// The leader epochs in which it was writable.
    own_epochs: Vec<RangeInclusive<i32>>,
    is_writable: bool,
    /// The id of the topic that it is or was a mirror of.
    pub(super) source: Option<Uuid>,
    /// The leader epoch of every batch that was ever committed, by base offset and checksum.
    ever: BTreeMap<(i64, u32), i32>,
    /// The committed batches that no cut has removed, by base offset. Deleted ones stay.
    pub(super) log: BTreeMap<i64, Rc<SeenBatch>>,
    /// The committed batches that cuts have removed.
    pub(super) dropped: Vec<Rc<SeenBatch>>,
    cut: Option<TailCut>,
    accepted_gaps: BTreeSet<i64>,
    /// The highest log start offset of any replica.
    pub(super) start: i64,
    /// From the promotion of its mirror until its own, or until the operator releases it.
    pub(super) is_sealed: bool,
    /// Whether an unclean election may have lost committed batches.
    pub(super) is_lossy: bool,
    pub(super) is_deleted: bool,
}

impl PartitionHistory {
    pub(super) fn new(name: String) -> Self {
        Self { name, ..Self::default() }
    }

    pub(super) fn end(&self) -> i64 {
        self.log.values().next_back().map_or(0, |last| last.end)
    }

    pub(super) fn is_own_epoch(&self, epoch: i32) -> bool {
        self.own_epochs.iter().any(|epochs| epochs.contains(&epoch))
    }

    pub(super) fn has_committed(&self, batch: &SeenBatch) -> bool {
        self.ever.get(&(batch.base, batch.crc)) == Some(&batch.epoch)
    }

    /// Notes a batch that it has committed in the tick of its deletion, when it was unreadable.
    pub(super) fn add_unseen(&mut self, batch: &SeenBatch) {
        if self.is_deleted && batch.base >= self.end() && self.is_own_epoch(batch.epoch) {
            self.ever.insert((batch.base, batch.crc), batch.epoch);
        }
    }

    fn has(&self, batch: &SeenBatch) -> bool {
        self.log.get(&batch.base).is_some_and(|known| **known == *batch)
    }

    /// Follows the metadata.
    pub(super) fn update(
        &mut self,
        (index, leader_epoch): (i32, i32),
        entry: Option<&MirroredTopic>,
        source: Option<&mut Self>,
    ) -> Result<(), String> {
        let promotion = entry.and_then(|entry| entry.phase.promotion());
        let is_writable = entry.is_none_or(|entry| !entry.is_mirror());
        let was_writable = std::mem::replace(&mut self.is_writable, is_writable);
        self.leader_epoch = leader_epoch;
        if is_writable {
            let known = self.own_epochs.pop_if(|_| was_writable).map(|it| *it.start());
            let first = known.or(promotion.map(|it| it.epoch)).unwrap_or(0);
            self.own_epochs.push(first..=leader_epoch);
        }
        let Some(entry) = entry else { return Ok(()) };
        self.source = Some(entry.source.id());
        self.accepted_gaps.extend(entry.accepted_gaps.get(&index));
        if let Some(cut) = entry.cuts.get(&index) {
            self.apply_cut(*cut, source.as_deref())?;
        } else {
            self.cut = self.cut.map(|cut| TailCut { is_pending: false, ..cut });
        }
        let Some(promotion) = promotion.filter(|_| !was_writable) else { return Ok(()) };
        self.is_sealed = false;
        source.filter(|_| !promotion.is_failover).map_or(Ok(()), |source| self.take_over(source))
    }

    fn apply_cut(&mut self, cut: TailCut, source: Option<&Self>) -> Result<(), String> {
        if self.cut.replace(cut).is_some_and(|known| known.leader_epoch == cut.leader_epoch) {
            return Ok(());
        }
        let tail = self.log.split_off(&cut.offset);
        let source = source.filter(|source| !source.is_lossy && !self.is_lossy);
        let is_shared = |batch: &&Rc<SeenBatch>| {
            source.is_some_and(|source| source.has(batch) && batch.base > source.start)
        };
        if let Some(batch) = tail.values().find(is_shared) {
            return Err(format!("V8: {} is cut before {batch}, which its source has", self.name));
        }
        self.dropped.extend(tail.into_values());
        Ok(())
    }

    fn take_over(&self, source: &mut Self) -> Result<(), String> {
        let name = &self.name;
        source.is_sealed = true;
        if source.is_lossy || self.is_lossy {
            return Ok(());
        }
        let mut kept = source.log.values().filter(|it| it.end > source.start && !it.is_marker());
        if let Some(batch) = kept.find(|batch| !self.has(batch)) {
            return Err(format!("V7: {name} is promoted without {batch}"));
        }
        let kept = self.log.values().filter(|it| it.end > self.start);
        match Outcomes::of(kept).first_open().next() {
            Some(batch) => Err(format!("V7: {name} is promoted while {batch} is undecided")),
            None => Ok(()),
        }
    }

    /// Adds a batch below the high watermark of a replica that knows `leader_epoch`.
    pub(super) fn commit(
        &mut self,
        batch: &Rc<SeenBatch>,
        (leader_epoch, is_leading): (i32, bool),
        source: Option<&Self>,
    ) -> Result<(), String> {
        let is_new = !self.has_committed(batch);
        let is_cut = self.cut.is_some_and(|cut| {
            // After a failover, a leader writes while the cut is pending.
            let is_in_tail = batch.end > cut.offset && batch.epoch < cut.leader_epoch;
            is_in_tail && (cut.is_pending || leader_epoch < cut.leader_epoch)
        });
        // An outdated replica can have what the partition has lost since.
        let is_current = is_leading && leader_epoch == self.leader_epoch;
        if is_cut && is_new {
            self.dropped.push(Rc::clone(batch));
        } else if !is_cut && (is_new || is_current && !self.has(batch)) {
            self.make_room(batch)?;
            match self.is_own_epoch(batch.epoch) {
                true if is_new => self.check_local(batch, source)?,
                true => {}
                false => self.check_mirrored(batch, source)?,
            }
            self.log.insert(batch.base, Rc::clone(batch));
        }
        self.ever.insert((batch.base, batch.crc), batch.epoch);
        Ok(())
    }

    fn make_room(&mut self, batch: &SeenBatch) -> Result<(), String> {
        while let Some(last) = self.log.last_entry().filter(|it| it.get().end > batch.base) {
            if !self.is_lossy {
                let known = last.get();
                return Err(format!("replicas: {} commits {batch} after {known}", self.name));
            }
            last.remove();
        }
        Ok(())
    }

    fn check_mirrored(&self, batch: &SeenBatch, source: Option<&Self>) -> Result<(), String> {
        let (name, end) = (&self.name, self.end());
        let Some(source) = source.filter(|source| source.has_committed(batch)) else {
            return Err(format!("V1: {name} has {batch}, which its source has not committed"));
        };
        let is_accepted = self.accepted_gaps.contains(&end) || end <= self.start;
        let is_excused = is_accepted && batch.base <= source.start;
        match source.log.range(end..batch.base).next() {
            Some((_, skipped)) if !is_excused && !source.is_lossy => {
                Err(format!("V2: {name} skips {skipped}"))
            }
            _ => Ok(()),
        }
    }

    fn check_local(&self, batch: &SeenBatch, source: Option<&Self>) -> Result<(), String> {
        let name = &self.name;
        if batch.is_marker() {
            return Ok(());
        }
        if source.is_some_and(|source| source.ever.contains_key(&(batch.base, batch.crc))) {
            return Err(format!("V3: {name} is writable, and has copied {batch}"));
        }
        if self.is_sealed && !self.is_lossy {
            return Err(format!("V7: {name} takes {batch} after its mirror's promotion"));
        }
        let (Some(epochs), Some(_)) = (self.own_epochs.last(), self.source) else { return Ok(()) };
        let kept = || self.log.values().filter(|it| it.end > self.start);
        // The other cluster's failover may have aborted a transaction of this very producer.
        let last =
            kept().rfind(|it| it.producer == batch.producer && (it.is_clearing || !it.is_marker()));
        if let Some(last) = last.filter(|last| !last.is_clearing && !self.is_own_epoch(last.epoch))
        {
            return Err(format!("V6: in {name}, {batch} meets the mirrored state of {last}"));
        }
        let previous = kept().rfind(|it| !it.is_marker());
        if previous.is_some_and(|it| it.epoch >= *epochs.start()) || !epochs.contains(&batch.epoch)
        {
            return Ok(());
        }
        match Outcomes::of(kept()).first_open().next() {
            Some(open) => Err(format!("V6: {name} takes {batch} while {open} is undecided")),
            None => Ok(()),
        }
    }
}
