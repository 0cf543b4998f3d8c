//! One repair of a log: which batches it accepts, and in which order it swaps segments in.
//!
//! A batch of another replica must have the leader epoch that this log has for its offset: one
//! leader wrote both then, so they hold the same records.
//!
//! Replicas compact independently, so a range from one may not fit into another: it can hold a
//! value whose tombstone is gone here, or lack a tombstone whose value is still here. A range is
//! therefore only patched with batches that match the remains of the damaged ones, or that neither
//! side has compacted. Otherwise all sealed segments are rebuilt, by a `merge` or from one replica.
//! The damaged ones are swapped in last, so that no reader from the start of the log gets a mix of
//! old and new.

use std::marker::PhantomData;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::batch::{
    ATTRIBUTES_POSITION, Batch, CRC_POSITION, HEADER_BYTES, LENGTH_POSITION,
};
use milena_protocol::record::run::Batches;

use super::error::RepairError;
use super::fill::{self, HeaderEvidence};
use super::flipped_bit;
use super::gaps;
use super::lost_markers::{MARKER_BYTES, SkipPlan, plan_skip};
use super::outcomes;
use super::rewrite::{self, SegmentRewrite};
use super::rules::{RepairRules, SafeRepairRules};
use crate::disk::OpenMode;
use crate::disk::checkpoint::DurabilityLevel;
use crate::disk::file_window::FileWindow;
use crate::environment::checkpoint_store::CheckpointFile;
use crate::error::StorageError;
use crate::index::AbortedTransaction;
use crate::index::producers::{ProducerChange, ProducerStateManager};
use crate::log::admission;
use crate::log::reader::LogReader;
use crate::log::state::LogState;
use crate::segment::batch_check::{BatchRules, DamagedRange};
use crate::segment::{Segment, SegmentFileKind};

/// The largest range whose headers are restored in memory.
const MAX_RESTORED_BYTES: u64 = 64 << 20;
const BEING_COPIED: RepairError =
    RepairError::Rejected("this replica must first catch up with its leader");

/// A repair in progress. Its methods block; none needs the partition's lock. Dropping it leaves the
/// log as it was.
#[derive(Debug)]
pub struct LogRepair<R = SafeRepairRules> {
    state: Arc<LogState>,
    /// The offsets to replace, and the log's epochs.
    rules: BatchRules,
    truncation_count: u64,
    /// The end of the batches accepted so far.
    next: Offset,
    /// In the order of offsets.
    segments: Vec<SegmentRewrite>,
    scope: RepairScope,
    safety: PhantomData<fn() -> R>,
}

#[derive(Debug)]
enum RepairScope {
    /// One damaged range.
    Range {
        damage: DamagedRange,
        /// The damaged segment's bytes.
        remains: FileWindow,
        /// Whether every batch so far matched its remains.
        is_identical: bool,
        /// Whether this log may lack a tombstone after the range, once that has been checked.
        has_later_gap: Option<bool>,
        /// The offsets of the abort markers among the new batches.
        aborts: Vec<Offset>,
        /// The offsets for which the result of another replica's skip is accepted.
        skipped: Range<Offset>,
    },
    /// All sealed segments.
    Log { current: usize, producers: ProducerStateManager },
}

impl LogRepair {
    /// Starts repairing a range returned by [`inspect_damage`](crate::inspect_damage).
    ///
    /// # Errors
    /// [`RepairError::Disturbed`] if the range is not known any more.
    pub fn begin(log: &LogReader, damage: &DamagedRange) -> Result<Self, RepairError> {
        let state = log.state();
        let segments = state.segments.load_full();
        let mut sealed = segments.iter().rev().skip(1);
        let source = sealed.find(|segment| segment.integrity.damage.lock().contains(damage));
        let source = source.ok_or(RepairError::Disturbed)?;
        let is_full = source.size() > u64::from(state.config.load().segment_bytes / 2);
        if damage.bytes.is_empty() && is_full && !state.may_be_compacted() {
            insert_segment(&state, source, damage.offsets.start)?;
            return Err(RepairError::Disturbed);
        }
        let rewrite = SegmentRewrite::new(&state, source, damage.bytes.clone());
        let scope = RepairScope::Range {
            damage: damage.clone(),
            remains: rewrite.read_source()?,
            is_identical: true,
            has_later_gap: None,
            aborts: Vec::new(),
            skipped: Offset::ZERO..Offset::ZERO,
        };
        Ok(Self::new(state, damage.offsets.clone(), vec![rewrite], scope))
    }

    /// Starts replacing all sealed segments of a compacted log. All batches must come from the same
    /// replica.
    ///
    /// # Errors
    /// While the log is being copied from a leader, or when its active segment cannot be rolled.
    pub fn rebuild(log: &LogReader) -> Result<Self, RepairError> {
        Self::rebuild_with_rules(log)
    }

    /// The same repair under other rules, for the simulation.
    pub fn with_rules<R: RepairRules>(self) -> LogRepair<R> {
        let Self { state, rules, truncation_count, next, segments, scope, .. } = self;
        LogRepair { state, rules, truncation_count, next, segments, scope, safety: PhantomData }
    }
}

impl<R: RepairRules> LogRepair<R> {
    /// As [`rebuild`](LogRepair::rebuild) under other rules, for the simulation.
    pub fn rebuild_with_rules(log: &LogReader) -> Result<Self, RepairError> {
        let state = log.state();
        if !R::may_add_records(gaps::is_being_copied(&state)) {
            return Err(BEING_COPIED);
        }
        let (log_end, active) = (state.log_end(), state.active());
        if R::rebuilds_active_segment(gaps::has_gap(&state, &active, active.base_offset, log_end)?)
        {
            let mut tail = state.tail.lock();
            state.roll(&mut tail, state.log_end(), Timestamp::NONE)?;
        }
        let segments = state.segments.load_full();
        let base =
            |segment: Option<&Arc<Segment>>| segment.map_or(Offset::ZERO, |it| it.base_offset);
        let offsets = base(segments.first())..base(segments.last());
        let sealed = segments.iter().take(segments.len().saturating_sub(1));
        let sealed = sealed.map(|it| SegmentRewrite::new(&state, it, 0..it.size())).collect();
        let scope = RepairScope::Log { current: 0, producers: ProducerStateManager::default() };
        Ok(Self::new(state, offsets, sealed, scope))
    }

    fn new(
        state: Arc<LogState>,
        offsets: Range<Offset>,
        segments: Vec<SegmentRewrite>,
        scope: RepairScope,
    ) -> Self {
        let (next, truncation_count) = (offsets.start, state.segments.truncation_count());
        let rules = BatchRules { offsets, epochs: state.epochs.read().clone() };
        Self { state, rules, truncation_count, next, segments, scope, safety: PhantomData }
    }

    /// The offsets to replace, and the log's epochs.
    pub(super) fn rules(&self) -> &BatchRules {
        &self.rules
    }

    /// Notes that the remaining offsets have no batches.
    pub(super) fn complete(&mut self) {
        self.next = self.rules.offsets.end;
    }

    /// The offset to fetch next; `None` once the repair has all batches.
    pub fn next_offset(&self) -> Option<Offset> {
        Some(self.next.max(self.state.log_start())).filter(|next| *next < self.rules.offsets.end)
    }

    /// Tries to complete the repair from the damaged bytes themselves, which works if only one
    /// batch's fields outside the checksum have changed. Returns whether it did.
    pub fn restore_headers(&mut self) -> Result<bool, RepairError> {
        let Some(bytes) = self.damaged_bytes()? else { return Ok(false) };
        let RepairScope::Range { damage, .. } = &self.scope else { return Ok(false) };
        let Some(source) = self.segments.first().map(|it| &it.source) else { return Ok(false) };
        let evidence = HeaderEvidence {
            damage,
            epochs: &self.rules.epochs,
            witnesses: &source.gap_witnesses(&self.state.environment)?,
            segment_bytes: source.size(),
        };
        let restored = fill::restore_headers::<R>(bytes, evidence);
        let Some((batches, _)) = restored.filter(|(_, end)| !self.lacks_batch_from(*end)) else {
            return Ok(false);
        };
        Batches::new(&batches).try_for_each(|it| self.push(&it))?;
        self.complete();
        Ok(true)
    }

    /// Adds the damaged batches that match their checksums once one bit of each is flipped. Other
    /// damage can do that by chance, so prefer a copy from another replica.
    ///
    /// # Errors
    /// When a disk operation fails.
    pub fn correct_flipped_bits(&mut self) -> Result<(), RepairError> {
        let damaged = self.damaged_bytes()?.unwrap_or_default();
        match self.accept(&flipped_bit::correct_batches(&damaged)) {
            Err(RepairError::Rejected(_)) => Ok(()),
            accepted => accepted,
        }
    }

    /// Returns the bytes of the range, unless it is very large or the repair has batches already.
    ///
    /// # Errors
    /// When a disk operation fails.
    pub fn damaged_bytes(&mut self) -> Result<Option<Vec<u8>>, RepairError> {
        let RepairScope::Range { damage, remains, .. } = &mut self.scope else { return Ok(None) };
        let len = damage.bytes.end - damage.bytes.start;
        if len > MAX_RESTORED_BYTES || self.next != damage.offsets.start {
            return Ok(None);
        }
        let bytes = remains.bytes(damage.bytes.start, len as usize);
        Ok(Some(self.state.environment.check_io("read a segment", bytes)?.to_vec()))
    }

    /// Whether the range had a batch from `offset` on, although the damaged bytes end before it.
    fn lacks_batch_from(&self, offset: Offset) -> bool {
        self.state.manifest.has_batch_in(&(offset..self.rules.offsets.end))
    }

    /// Adds the batches that another replica returned for [`next_offset`](Self::next_offset).
    ///
    /// # Errors
    /// When the first batch is rejected, or a disk operation fails.
    pub fn accept(&mut self, records: &[u8]) -> Result<(), RepairError> {
        let start = self.next;
        for batch in Batches::new(records) {
            let Some(wanted) = self.next_offset() else { break };
            match self.accept_batch(&batch, wanted) {
                Err(RepairError::Rejected(_)) if self.next > start => break,
                accepted => accepted?,
            }
        }
        if self.next == start && self.next_offset().is_some() {
            return Err(RepairError::Rejected("it does not have these offsets"));
        }
        Ok(())
    }

    fn accept_batch(&mut self, batch: &Batch<'_>, wanted: Offset) -> Result<(), RepairError> {
        batch.verify_crc().map_err(|_| RepairError::Rejected("its copy is damaged too"))?;
        self.extend_over_nested(batch)?;
        let (base, end) = (batch.base_offset(), self.rules.offsets.end);
        if base < self.next || base < end && batch.next_offset() > end {
            return Err(RepairError::Rejected("its batches have different boundaries"));
        }
        if base < end && !R::is_copy(self.rules.has_expected_epoch(batch)) {
            return Err(RepairError::Rejected("it has records of another leader epoch"));
        }
        let RepairScope::Range { damage, remains, is_identical, has_later_gap, skipped, .. } =
            &mut self.scope
        else {
            if base < end {
                return self.push(batch);
            }
            self.next = end;
            return Ok(());
        };
        let is_skipped = skipped.contains(&base) && batch.next_offset() <= skipped.end;
        let is_substitute = fill::is_placeholder(batch) || batch.attributes().is_control();
        if base == wanted && is_skipped && is_substitute {
            *is_identical = false;
            return self.push(batch);
        }
        let inserted = self.segments.first().map_or(0, |segment| segment.inserted_bytes);
        let position = damage.bytes.start + inserted;
        let old = remains.bytes(position, batch.total_bytes());
        let is_same = is_same_batch(self.state.environment.check_io("read a segment", old)?, batch);
        let is_same = is_same && *is_identical && base < end;
        let is_complete_there =
            base <= wanted && i64::from(batch.record_count()) == batch.next_offset().0 - base.0;
        let is_dirty = self.state.first_dirty_offset().is_none_or(|dirty| dirty <= base);
        if !is_same && is_dirty && has_later_gap.is_none() && self.state.may_be_compacted() {
            // The leader may have removed a tombstone before this replica copied the log.
            if !R::may_add_records(gaps::is_being_copied(&self.state)) {
                return Err(BEING_COPIED);
            }
            *has_later_gap = Some(gaps::may_lack_tombstones::<R>(&self.state, end)?);
        }
        let is_uncompacted_here = is_dirty && *has_later_gap != Some(true);
        // After a rebuild, only another one is safe until the next compaction.
        let was_rebuilt = self.state.may_be_mixed();
        if was_rebuilt || !R::may_patch(is_same, is_complete_there, is_uncompacted_here) {
            return Err(match self.state.may_be_compacted() {
                true => RepairError::CompactedDifferently,
                false => RepairError::Rejected("it does not have these offsets"),
            });
        }
        *is_identical = is_same;
        let is_last = is_same && position + batch.total_bytes() as u64 == damage.bytes.end;
        self.push(batch)?;
        if is_last && !self.lacks_batch_from(self.next) {
            self.next = end;
        }
        Ok(())
    }

    /// Extends the range to the end of `batch`, if what seemed to be the next intact batch is a
    /// value of its records.
    fn extend_over_nested(&mut self, batch: &Batch<'_>) -> Result<(), RepairError> {
        let RepairScope::Range { damage, remains, .. } = &mut self.scope else { return Ok(()) };
        let Some(segment) = self.segments.first_mut() else { return Ok(()) };
        let position = damage.bytes.start + segment.inserted_bytes;
        let end = position + batch.total_bytes() as u64;
        let overlaps = (self.next..damage.offsets.end).contains(&batch.base_offset())
            && batch.next_offset() > damage.offsets.end
            && (position + 1..end).contains(&damage.bytes.end)
            && end <= segment.source.size();
        if !overlaps || !self.rules.has_expected_epoch(batch) {
            return Ok(());
        }
        let next = remains.bytes(damage.bytes.end, HEADER_BYTES);
        let next = self.state.environment.check_io("read a segment", next)?;
        let within = batch.bytes().get((damage.bytes.end - position) as usize..);
        if within.is_some_and(|within| within.starts_with(next)) {
            (damage.bytes.end, damage.offsets.end) = (end, batch.next_offset());
            (segment.replaced.end, self.rules.offsets.end) = (end, batch.next_offset());
        }
        Ok(())
    }

    pub(super) fn push(&mut self, batch: &Batch<'_>) -> Result<(), RepairError> {
        self.finish_segments_before(batch.base_offset())?;
        let index = match &mut self.scope {
            RepairScope::Log { current, .. } => *current,
            RepairScope::Range { aborts, .. } => {
                let change = admission::producer_change(batch, batch.base_offset());
                if matches!(change, ProducerChange::Marker { aborts: true, .. }) {
                    aborts.push(batch.last_offset());
                }
                0
            }
        };
        self.segments.get_mut(index).ok_or(RepairError::Disturbed)?.push(batch.bytes())?;
        self.next = batch.next_offset();
        Ok(())
    }

    /// In a rebuild, finishes the segments that end at or before `offset`.
    fn finish_segments_before(&mut self, offset: Offset) -> Result<(), RepairError> {
        let RepairScope::Log { current, producers } = &mut self.scope else { return Ok(()) };
        loop {
            let next = self.segments.get(*current + 1);
            let end = next.map_or(self.rules.offsets.end, |next| next.source.base_offset);
            let Some(segment) = self.segments.get_mut(*current).filter(|_| end <= offset) else {
                return Ok(());
            };
            segment.finish(Vec::new(), Some(&mut *producers))?;
            *current += 1;
        }
    }

    /// Lets [`accept`](Self::accept) take the batches with which another replica has skipped
    /// `lost`, so that transactions have the same outcome on both.
    pub fn allow_skipped(&mut self, lost: Range<Offset>) {
        if let RepairScope::Range { skipped, .. } = &mut self.scope {
            *skipped = lost;
        }
    }

    /// Discards the records from [`next_offset`](Self::next_offset) to the end of `lost`, if `lost`
    /// contains that offset, and covers their offsets with empty batches. Returns those offsets.
    ///
    /// # Errors
    /// When a disk operation fails, or the range has too few offsets for its markers.
    pub fn skip(&mut self, lost: &Range<Offset>) -> Result<Option<Range<Offset>>, RepairError> {
        let Some(start) = self.next_offset().filter(|next| lost.contains(next)) else {
            return Ok(None);
        };
        let offsets = start..lost.end.min(self.rules.offsets.end);
        if offsets.end < self.rules.offsets.end && self.state.may_be_compacted() {
            return Ok(None);
        }
        let plan = self.plan_skip(&offsets)?;
        if plan.lacks_offsets {
            return Err(RepairError::Rejected("skipping could join two transactions"));
        }
        let batches = fill::placeholders(&offsets, &self.rules.epochs, &plan.markers)
            .ok_or(RepairError::TooLarge)?;
        Batches::new(&batches).try_for_each(|batch| self.push(&batch))?;
        Ok(Some(offsets))
    }

    /// Returns what [`skip`](Self::skip) would do to transactions, and changes nothing.
    ///
    /// # Errors
    /// When a disk operation fails, or this is a rebuild.
    pub fn plan_skip(&mut self, lost: &Range<Offset>) -> Result<SkipPlan, RepairError> {
        let aborts = self.known_aborts();
        let RepairScope::Range { damage, remains, .. } = &mut self.scope else {
            return Err(RepairError::Rejected("a rebuild skips no records"));
        };
        let len = MARKER_BYTES.min((damage.bytes.end - damage.bytes.start) as usize);
        let head = remains.bytes(damage.bytes.start, len);
        let head = self.state.environment.check_io("read a segment", head)?;
        Ok(plan_skip(&self.state, (damage, head), lost, &aborts)?)
    }

    /// The transaction index of the first segment. An inserted segment finds that of the missing
    /// one under its name.
    fn known_aborts(&self) -> Vec<AbortedTransaction> {
        let Some(source) = self.segments.first().map(|it| &it.source) else { return Vec::new() };
        let mut entries = Vec::new();
        source.with_transactions(|it| it.collect(Offset(i64::MIN), Offset(i64::MAX), &mut entries));
        // An entry that was derived from a damaged base offset would end every search early.
        let segments = self.state.segments.load();
        let next = segments.iter().map(|it| it.base_offset).find(|it| *it > source.base_offset);
        let offsets = source.base_offset..next.unwrap_or(Offset(i64::MAX));
        entries.retain(|it| offsets.contains(&it.last_offset) && it.first_offset <= it.last_offset);
        entries
    }

    /// Whether [`commit`](Self::commit) would make progress. A part of a range is enough in a log
    /// that is not compacted: the rest may come from a replica that needs this part first.
    pub fn can_commit(&self) -> bool {
        self.next_offset().is_none()
            || self.next > self.rules.offsets.start && !self.state.may_be_compacted()
    }

    /// Whether a [`LogMerge`](crate::LogMerge) may finish what this repair has begun, but cannot
    /// commit.
    pub fn is_partial(&self) -> bool {
        self.next > self.rules.offsets.start && !self.can_commit()
    }

    /// Returns whether the new segment has reached `segment.bytes`, so that the repair should be
    /// committed and continue in another segment.
    pub fn is_segment_full(&self) -> bool {
        let limit = u64::from(self.state.config.load().segment_bytes);
        let is_full = |it: &SegmentRewrite| it.replaced.is_empty() && it.inserted_bytes >= limit;
        self.can_commit() && self.segments.first().is_some_and(is_full)
    }

    /// Swaps the repaired segments in, and quarantines the damaged bytes. Returns the offsets that
    /// were replaced.
    ///
    /// # Errors
    /// [`RepairError`]; the log is then as it was, unless its directory has gone offline.
    pub fn commit(mut self) -> Result<Range<Offset>, RepairError> {
        if !self.can_commit() {
            return Err(RepairError::Rejected("the repair is incomplete"));
        }
        let is_complete = self.next_offset().is_none();
        let end = if is_complete { self.rules.offsets.end } else { self.next };
        self.finish_segments_before(end)?;
        let known = self.known_aborts();
        if let RepairScope::Range { damage, aborts, .. } = &self.scope
            && let Some(segment) = self.segments.first_mut()
        {
            if is_complete {
                segment.quarantine(damage)?;
            } else {
                // The damaged bytes stay, so that the rest of the range is still seen as damage.
                segment.replaced.end = segment.replaced.start;
            }
            let is_known = |marker: &Offset| known.iter().any(|it| it.last_offset == *marker);
            let mut producers = match aborts.iter().all(is_known) {
                true => None,
                false => Some(rewrite::producers_before(&self.state, damage.segment)?),
            };
            segment.finish(known, producers.as_mut())?;
            if let Some(new) = segment.finished.as_ref().filter(|_| producers.is_none()) {
                let recorded = || outcomes::recorded_end(&self.state, &segment.source);
                new.verification.recorded_before_repair.get_or_init(recorded);
            }
        } else {
            for segment in &mut self.segments {
                let damage = segment.source.integrity.damage.lock().clone();
                damage.iter().try_for_each(|range| segment.quarantine(range))?;
            }
        }
        let offsets = self.rules.offsets.start..end;
        self.swap_in(&offsets)?;
        Ok(offsets)
    }

    fn swap_in(&mut self, offsets: &Range<Offset>) -> Result<(), RepairError> {
        let state = Arc::clone(&self.state);
        let _no_compaction = state.segments.try_lock_compaction().ok_or(RepairError::Disturbed)?;
        if state.may_be_compacted() {
            // The other replica may have removed records for newer ones that are unsynced here.
            state.flush(state.log_end())?;
        }
        state.move_tail_mark()?;
        let is_rebuild = matches!(self.scope, RepairScope::Log { .. });
        if is_rebuild {
            // The other replica may have compacted less. The checkpoint is lowered to 0 rather than
            // removed, because it also indicates that the log has gaps.
            state.update_checkpoints(|marks| marks.first_dirty = Some(Offset::ZERO));
            state.write_checkpoint(CheckpointFile::FirstDirty, DurabilityLevel::PowerLoss)?;
        }
        let is_last =
            |it: &SegmentRewrite| R::is_swapped_last(!it.source.integrity.damage.lock().is_empty());
        self.segments.sort_by_key(is_last);
        let first_count = self.segments.partition_point(|it| !is_last(it));
        state.with_segments_locked(|| {
            state.ensure_available()?;
            let current = state.segments.load_full();
            let is_current =
                |it: &SegmentRewrite| current.iter().any(|is| Arc::ptr_eq(is, &it.source));
            if state.segments.truncation_count() != self.truncation_count
                || !self.segments.iter().all(is_current)
            {
                return Err(RepairError::Disturbed);
            }
            let environment = &state.environment;
            for segment in self.segments.iter().filter(|_| is_rebuild) {
                // It may hold an open transaction whose marker the other replica has removed.
                let snapshot = segment.source.path(SegmentFileKind::Snapshot);
                let removed = environment.disk.remove_if_present(&snapshot);
                environment.check_io("remove a snapshot", removed)?;
            }
            let swapped = <[_; 2]>::from(self.segments.split_at_mut(first_count))
                .into_iter()
                .try_for_each(|segments| rewrite::swap_in(&state, segments, offsets));
            swapped
                .map_err(|error| environment.health.take_offline("swap a segment", &error).into())
        })?;
        // After the swap, so that a crash cannot forget the damage. It may repeat the repair.
        let _alone = state.segments.lock();
        state.ensure_available()?;
        if state.segments.truncation_count() != self.truncation_count {
            return Err(RepairError::Disturbed);
        }
        let first = state.segments.load().first().map(|segment| segment.base_offset);
        Ok(state.update_manifest(|entries| {
            entries.retain(|_, entry| !offsets.contains(&entry.last_offset));
            let repaired = self.segments.iter().filter_map(|segment| segment.entry);
            for entry in repaired.filter(|entry| Some(entry.base_offset) >= first) {
                // A later last offset belongs to damage that is not repaired yet.
                let listed = entries.entry(entry.base_offset).or_insert(entry);
                if listed.last_offset <= entry.last_offset {
                    *listed = entry;
                }
            }
        })?)
    }
}

/// Whether damaged bytes are what is left of `batch`: the checksum or the bytes under it are equal.
/// A checksum alone could also be that of an equal batch at another offset.
fn is_same_batch(remains: &[u8], batch: &Batch<'_>) -> bool {
    let is_equal = |range: Range<usize>| remains.get(range.clone()) == batch.bytes().get(range);
    remains.len() == batch.total_bytes()
        && (is_equal(CRC_POSITION..ATTRIBUTES_POSITION) && is_equal(0..LENGTH_POSITION)
            || is_equal(ATTRIBUTES_POSITION..remains.len()))
}

/// Adds an empty segment at `base` after `previous`, for the records of a missing segment.
fn insert_segment(
    state: &LogState,
    previous: &Arc<Segment>,
    base: Offset,
) -> Result<(), StorageError> {
    state.with_segments_locked(|| {
        state.ensure_available()?;
        let environment = &state.environment;
        let mut segments = Vec::clone(&state.segments.load());
        let Some(index) = segments.iter().position(|it| Arc::ptr_eq(it, previous)) else {
            return Ok(());
        };
        let segment =
            Segment::new(environment, state.number, Arc::clone(&state.directory), base, 0);
        let file = environment.disk.open(&segment.path(SegmentFileKind::Log), OpenMode::CreateNew);
        environment.check_io("create a segment", file)?;
        segment.sealed.store(true, Ordering::Release);
        segment.finished.store(true, Ordering::Release);
        for doubted in [&segment, &**previous] {
            doubted.integrity.is_suspect.store(true, Ordering::Release);
        }
        segments.insert(index + 1, Arc::new(segment));
        state.segments.replace(segments);
        state.durability.mark_names_dirty();
        Ok(())
    })
}
