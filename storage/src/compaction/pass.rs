//! One pass over a log.
//!
//! 1. Learn: the tombstones that are about to expire are put into the map. Then the dirty part is
//!    read, and the last offset of each key is put there. If the map fills up, this is repeated in
//!    rounds (`offsets.rs`). The pass covers the log up to where the last one ends.
//! 2. Write: from the log's beginning to where the map ends, each group of segments is written into
//!    one new segment without the records that are replaced. A single segment is written only if
//!    it changes.
//! 3. Swap: the new segment takes the place of the old ones, in memory and on the disk
//!    (`segment/replacement.rs`). Readers keep the maps of the old.
//! 4. Note in the ledger how far the log is clean.
//!
//! No lock is held while records are read and written. `replacing` is held while files are created
//! and swapped. Truncation, retention and deletion wait for it; appends never do.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use milena_protocol::ids::{LeaderEpoch, Offset, ProducerId, Timestamp};

use super::budget::CompactionBudget;
use super::expiry::{self, ExpiryBounds};
use super::filter::{BatchRetention, FilterBuffers, FilterContext, FilterState};
use super::offsets::OffsetMap;
use super::output::{self, NewSegment, SegmentWriter};
use super::plan::{self, CompactionAssessment, SegmentSize};
use super::selection::UnreadableBatch;
use super::transactions::TransactionTracker;
use super::walk::{IoPacer, visit_segment_batches};
use crate::config::LogConfig;
use crate::disk::checkpoint::DurabilityLevel;
use crate::environment::checkpoint_store::CheckpointFile;
use crate::error::{CompactError, StorageError};
use crate::index::producers::LastTrace;
use crate::log::derived::aborted::AbortedSearch;
use crate::log::derived::transaction_check;
use crate::log::state::{LogState, SegmentList};
use crate::segment::manifest::ManifestEntry;
use crate::segment::replacement;
use crate::segment::{Segment, SegmentFileKind};
use crate::space::Purpose;

/// Statistics of a compaction pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactionStats {
    /// Everything below has been compacted.
    pub first_dirty_offset: Offset,
    /// The number of keys in the offset map at the end.
    pub keys: u64,
    /// How many times the offset map was filled.
    pub rounds: u32,
    /// Bytes read, counting each repetition.
    pub read_bytes: u64,
    /// The size of the input segments, in bytes.
    pub before_bytes: u64,
    /// The size of the output segments, in bytes.
    pub after_bytes: u64,
    /// The number of input segments.
    pub before_segments: usize,
    /// The number of output segments.
    pub after_segments: usize,
    /// Tombstones and markers that were retained although `delete.retention.ms` has passed.
    pub retained_expired: u64,
}

/// A compaction pass in progress.
pub(super) struct CompactionPass<'p> {
    state: &'p Arc<LogState>,
    config: Arc<LogConfig>,
    assessment: CompactionAssessment,
    now: Timestamp,
    /// The log's truncation count at the start of the pass.
    truncation_count: u64,
    /// Whether the log was being copied at the start of the pass, and the copy's sequence number.
    copies: (bool, u64),
    scratch: FilterBuffers,
    pacer: IoPacer<'p>,
}

impl<'p> CompactionPass<'p> {
    pub(super) fn new(
        state: &'p Arc<LogState>,
        config: Arc<LogConfig>,
        assessment: CompactionAssessment,
        now: Timestamp,
        reins: IoPacer<'p>,
    ) -> Self {
        let truncation_count = state.segments.truncation_count();
        let copies = state.segments.copies();
        let scratch = FilterBuffers::default();
        Self { state, config, assessment, now, truncation_count, copies, scratch, pacer: reins }
    }

    pub(super) fn run(
        mut self,
        budget: &CompactionBudget,
        replicated_end: Offset,
    ) -> Result<CompactionStats, CompactError> {
        let end = self.assessment.first_uncleanable_offset;
        let mut segments = self.segments_below(end);
        for segment in &segments {
            // Readers that still have the old segment must not look for its files.
            segment.with_transactions(|_| ());
            let _ = segment.largest(&self.state.environment);
        }
        self.forget_tail_mark(end)?;
        let replicated_end = if self.copies.0 { Offset::NONE } else { replicated_end };
        let mut expiry = ExpiryBounds::new(replicated_end, self.assessment.first_dirty_offset);
        let offsets = self.build_offset_map(&segments, budget, &mut expiry)?;
        let known = segments.partition_point(|segment| segment.base_offset < offsets.end());
        segments.truncate(known);
        let mut done = CompactionStats {
            first_dirty_offset: offsets.end(),
            keys: offsets.len() as u64,
            rounds: offsets.rounds(),
            before_segments: segments.len(),
            ..CompactionStats::default()
        };
        let start = segments.first().map_or(end, |segment| segment.base_offset);
        let mut walk = FilterState {
            transactions: self.transactions_from(start, end)?,
            expiry,
            // A log with one epoch needs no batch to show where that begins.
            last_epoch: match self.state.epochs.read().entries() {
                [only] if self.state.log_start() <= start => only.epoch,
                _ => LeaderEpoch::NONE,
            },
        };
        let limits = LogConfig { segment_bytes: self.group_bytes(), ..(*self.config).clone() };
        for group in plan::group(&self.sizes(&segments, end), &limits) {
            // Their space is free only once they are dropped, and the next group may need it.
            let sources: Vec<_> = segments.drain(..group.len()).collect();
            done.before_bytes += sources.iter().map(|segment| segment.size()).sum::<u64>();
            done.after_bytes += self.compact_segments(&sources, &offsets, &mut walk)?;
            done.after_segments += 1;
        }
        done.retained_expired = walk.expiry.retained;
        done.read_bytes = self.pacer.read_bytes;
        self.checkpoint_clean_offset(offsets.end())?;
        Ok(done)
    }

    /// Returns the size up to which segments are merged. On a full disk, the result must fit into
    /// the reserve.
    fn group_bytes(&self) -> u32 {
        let (space, limit) =
            (&self.state.environment.space, self.state.segment_limit(&self.config));
        let reserved = u32::try_from(space.compaction_bytes()).unwrap_or(u32::MAX);
        if space.is_full() { limit.min(reserved) } else { limit }
    }

    fn segments_below(&self, end: Offset) -> Vec<Arc<Segment>> {
        let segments = self.state.segments.load_full();
        segments.iter().filter(|segment| segment.base_offset < end).cloned().collect()
    }

    /// Removes a tail mark that points into a segment about to be replaced, because it refers to a
    /// position in the old file.
    fn forget_tail_mark(&self, end: Offset) -> Result<(), CompactError> {
        let environment = &*self.state.environment;
        self.state.ensure_available()?;
        self.state.update_checkpoints(|marks| {
            marks.tail = marks.tail.filter(|mark| mark.segment >= end);
        });
        let written = environment.checkpoints.write_file(
            &*environment.disk,
            CheckpointFile::Tail,
            DurabilityLevel::ProcessCrash,
        );
        Ok(environment.check_io("write a checkpoint", written)?)
    }

    /// Creates a tracker for a walk that starts at `from`, so that transactions that ended earlier
    /// are not mistaken for open ones.
    fn transactions_from(
        &self,
        from: Offset,
        end: Offset,
    ) -> Result<TransactionTracker, CompactError> {
        let search = AbortedSearch { from, upper: end, records: None };
        Ok(TransactionTracker::new(search.run(self.state)?))
    }

    /// Puts the expired tombstones of a segment into the map. Those that do not fit into half of
    /// the map are retained until a later round or pass.
    fn map_expired_tombstones(
        &mut self,
        segment: &Segment,
        end: Offset,
        offsets: &mut OffsetMap,
        expiry: &mut ExpiryBounds,
    ) -> Result<(), CompactError> {
        let mut transactions = self.transactions_from(segment.base_offset, end)?;
        let (scratch, now) = (&mut self.scratch, self.now);
        let mut earliest = Timestamp(i64::MAX);
        visit_segment_batches(self.state, segment, 0, &mut self.pacer, |step, _| {
            let batch = &step.batch;
            if batch.attributes().is_control() {
                transactions.marker(batch);
                return Ok(true);
            }
            earliest = expiry::delete_horizon(batch).map_or(earliest, |it| it.min(earliest));
            if !transactions.records(batch)
                && expiry::is_expired(batch, now)
                && batch.base_offset() < expiry.tombstones
            {
                let mapped = scratch.record_tombstones(batch, offsets, expiry);
                mapped.map_err(|UnreadableBatch| step.place.damaged())?;
            }
            Ok(true)
        })?;
        segment.earliest_delete_horizon.get_or_init(|| earliest);
        Ok(())
    }

    /// Builds the map from the expired tombstones and the last offset of each key in the dirty
    /// part.
    fn build_offset_map(
        &mut self,
        segments: &[Arc<Segment>],
        budget: &CompactionBudget,
        expiry: &mut ExpiryBounds,
    ) -> Result<OffsetMap, CompactError> {
        let from = self.assessment.first_dirty_offset;
        let end = self.assessment.first_uncleanable_offset;
        let ends = segments.iter().skip(1).map(|next| next.base_offset).chain([end]);
        let may_expire = |(segment, _): &(&Arc<Segment>, Offset)| {
            segment.base_offset < expiry.tombstones
                && segment.earliest_delete_horizon.get().is_none_or(|it| *it <= self.now)
        };
        let expiring: Vec<_> = segments.iter().zip(ends).filter(may_expire).collect();
        let expiring_offsets: i64 = expiring.iter().map(|(it, end)| end.0 - it.base_offset.0).sum();
        let dirty_offsets = end.0.saturating_sub(from.0).max(0);
        let keys_at_most = dirty_offsets.saturating_add(expiring_offsets.saturating_mul(2));
        let mut offsets = OffsetMap::within(budget, keys_at_most.unsigned_abs(), end);
        offsets.set_end(from);
        let expired_end = expiry.tombstones;
        loop {
            for (segment, end) in &expiring {
                if segment.base_offset.max(expiry.mapped_end) < expiry.tombstones.min(*end) {
                    self.map_expired_tombstones(segment, *end, &mut offsets, expiry)?;
                }
            }
            let has_more_tombstones = offsets.is_half_full()
                && expiry.mapped_end < expiry.tombstones
                && expiry.tombstones < expired_end;
            self.map_dirty_keys(segments, &mut offsets)?;
            let has_more = has_more_tombstones || offsets.end() < end;
            if !has_more || !self.mark_superseded(segments, &mut offsets)? {
                return Ok(offsets);
            }
            offsets.begin_round();
            (expiry.mapped_end, expiry.tombstones) = (expiry.tombstones, expired_end);
        }
    }

    /// Marks all records that the map's keys supersede, unless that or another round would exceed
    /// a limit. Returns whether it has.
    fn mark_superseded(
        &mut self,
        segments: &[Arc<Segment>],
        offsets: &mut OffsetMap,
    ) -> Result<bool, CompactError> {
        let scratch = &mut self.scratch;
        for segment in segments {
            if segment.base_offset >= offsets.end() || !offsets.may_begin_round() {
                break;
            }
            visit_segment_batches(self.state, segment, 0, &mut self.pacer, |step, _| {
                let marked = scratch.mark_superseded(&step.batch, offsets);
                marked.map_err(|UnreadableBatch| step.place.damaged())
            })?;
        }
        Ok(offsets.may_begin_round())
    }

    /// Puts the keys from the map's end on into it, until it is full.
    fn map_dirty_keys(
        &mut self,
        segments: &[Arc<Segment>],
        offsets: &mut OffsetMap,
    ) -> Result<(), CompactError> {
        let state = self.state;
        let environment = &*state.environment;
        let (from, end) = (offsets.end(), self.assessment.first_uncleanable_offset);
        if from >= end {
            return Ok(());
        }
        let first = segments.partition_point(|segment| segment.base_offset <= from);
        let dirty = segments.get(first.saturating_sub(1)..).unwrap_or_default();
        let mut transactions = self.transactions_from(from, end)?;
        let scratch = &mut self.scratch;
        for (index, segment) in dirty.iter().enumerate() {
            let Some(map) = segment.map(environment)? else { continue };
            let start = segment.locate(environment, &map, from);
            segment.ensure_intact(environment, &map)?;
            let start = start?.map_or(segment.limit(&map), |at| at.position);
            let mut has_room = true;
            visit_segment_batches(self.state, segment, start, &mut self.pacer, |step, _| {
                let batch = &step.batch;
                if batch.attributes().is_control() {
                    transactions.marker(batch);
                } else if !transactions.records(batch) {
                    let learnt = scratch.record_key_offsets(batch, from, offsets);
                    has_room = learnt.map_err(|UnreadableBatch| step.place.damaged())?;
                }
                if has_room {
                    offsets.set_end(batch.next_offset());
                }
                Ok(has_room)
            })?;
            if !has_room {
                return Ok(());
            }
            let next = dirty.get(index + 1).map_or(end, |next| next.base_offset);
            offsets.set_end(next);
        }
        offsets.set_end(end);
        Ok(())
    }

    fn sizes(&self, segments: &[Arc<Segment>], end: Offset) -> Vec<SegmentSize> {
        let ends = segments.iter().skip(1).map(|next| next.base_offset).chain([end]);
        let size = |(segment, end_offset): (&Arc<Segment>, Offset)| SegmentSize {
            base_offset: segment.base_offset,
            end_offset,
            log_bytes: segment.size(),
            index_bytes: segment
                .offset_index
                .load()
                .file_bytes()
                .max(segment.time_index.lock().file_bytes()) as u64,
        };
        segments.iter().zip(ends).map(size).collect()
    }

    /// Compacts adjacent segments into one and swaps it in. Returns its size.
    fn compact_segments(
        &mut self,
        sources: &[Arc<Segment>],
        offsets: &OffsetMap,
        walk: &mut FilterState,
    ) -> Result<u64, CompactError> {
        let Some(base) = sources.first().map(|segment| segment.base_offset) else { return Ok(0) };
        let last_traces = self.state.tail.lock().producers.last_traces();
        let written = self.write_files(sources, offsets, walk, &last_traces);
        let result = written.and_then(|new| match new {
            Some(new) => self.replace_segments(sources, new),
            None => {
                output::discard(self.state, base);
                Ok(sources.iter().map(|segment| segment.size()).sum())
            }
        });
        if result.is_err() {
            output::discard(self.state, base);
        }
        result
    }

    /// Writes the new segment. Returns `None` if it would be identical to the single segment that
    /// it replaces.
    fn write_files(
        &mut self,
        sources: &[Arc<Segment>],
        offsets: &OffsetMap,
        walk: &mut FilterState,
        last_traces: &HashMap<ProducerId, LastTrace>,
    ) -> Result<Option<NewSegment>, CompactError> {
        let base = sources.first().map_or(Offset::ZERO, |segment| segment.base_offset);
        let interval = self.config.index_interval_bytes;
        let mut output = SegmentWriter::begin(self.state, base, interval)?;
        output.is_changed = sources.len() > 1;
        let rules = FilterContext {
            offsets,
            last_traces,
            now: self.now,
            delete_retention_ms: self.config.delete_retention_ms,
            bound: self.assessment.first_uncleanable_offset,
        };
        let scratch = &mut self.scratch;
        for segment in sources {
            visit_segment_batches(self.state, segment, 0, &mut self.pacer, |step, reins| {
                let verdict = scratch.filter_batch(&step.batch, walk, &rules);
                let verdict = verdict.map_err(|UnreadableBatch| step.place.damaged())?;
                if !output.is_changed && verdict.retention != BatchRetention::Retain {
                    output.is_changed = true;
                    output.push_all_before(segment, step.place.position, reins)?;
                }
                match verdict.retention {
                    BatchRetention::Retain if output.is_changed => {
                        output.push(step.batch.bytes(), reins, step.place)?;
                    }
                    BatchRetention::Rewrite(bytes) => output.push(bytes, reins, step.place)?,
                    BatchRetention::Retain | BatchRetention::Delete => {}
                }
                if let Some(transaction) = verdict.aborts {
                    output.record_aborted_transaction(transaction);
                }
                Ok(true)
            })?;
        }
        if !output.is_changed {
            return Ok(None);
        }
        let end = end_of(&self.state.segments.load(), sources).ok_or(CompactError::Disturbed)?;
        let written_at = sources.iter().filter_map(|source| source.modified_at()).max();
        output.finish(end, written_at, &mut self.pacer).map(Some)
    }

    /// Replaces segments with a new one, unless they were removed in the meantime.
    fn replace_segments(
        &self,
        sources: &[Arc<Segment>],
        NewSegment { segment: new, last_offset }: NewSegment,
    ) -> Result<u64, CompactError> {
        let state = &**self.state;
        let environment = &*state.environment;
        let disk = &*environment.disk;
        let (base, bytes) = (new.base_offset, new.size());
        let _alone = state.segments.lock();
        state.ensure_available()?;
        if state.segments.copies().1 != self.copies.1 {
            return Err(CompactError::Disturbed);
        }
        let Some(end) = end_of(&state.segments.load(), sources) else {
            return Err(CompactError::Disturbed);
        };
        // The old segments have the new one's last batch too, so this holds before the swap.
        state.update_manifest(|entries| {
            entries.retain(|listed, _| !(base..end).contains(listed));
            let entry =
                |last_offset| (base, ManifestEntry { base_offset: base, last_offset, bytes });
            entries.extend(last_offset.map(entry));
        })?;
        let committed = replacement::commit(disk, &state.directory, base);
        environment.check_io("commit a compacted segment", committed)?;
        // The swap is committed on disk from here on and cannot be undone.
        let swapped = sources.iter().try_for_each(|source| {
            source.set_replaced();
            state.discard(source)
        });
        let swapped = swapped.and_then(|()| {
            self.remove_snapshots(base..end)?;
            let finished = replacement::finish(disk, &state.directory, base);
            environment.check_io("finish a compacted segment", finished)
        });
        if let Err(error) = swapped {
            let error = std::io::Error::other(error.to_string());
            return Err(environment.health.take_offline("swap a compacted segment", &error).into());
        }
        // Without this file the next process scans the segment once.
        let checked = transaction_check::write_sealed(disk, &new);
        let _ = environment.check_io("write a transaction check", checked);
        let tail = state.tail.lock();
        // A roll may have added to the list since; all other changes wait for `replacing`.
        let mut segments = SegmentList::clone(&state.segments.load());
        let place =
            place_of(&segments, sources).expect("only a roll changes the list during a pass");
        segments.splice(place..place + sources.len(), [Arc::new(new)]);
        state.segments.replace(segments);
        drop(tail);
        environment.maintenance.mark_mapped(state.number);
        if environment.space.is_full() {
            sources.iter().for_each(|source| state.unlink_discarded(source));
            let before: u64 = sources.iter().map(|source| source.size()).sum();
            let purpose = Purpose::of_log(&state.topic, state.topic_id);
            environment.space.refund(purpose, before.saturating_sub(bytes));
        }
        Ok(bytes)
    }

    /// Removes producer snapshots within the replaced segments, because they may refer to
    /// transactions whose markers are gone.
    fn remove_snapshots(&self, within: Range<Offset>) -> Result<(), StorageError> {
        let environment = &*self.state.environment;
        let directory = &self.state.directory;
        let listed = environment.check_io("list a log", environment.disk.list(directory))?;
        for entry in listed {
            if let Some((offset, SegmentFileKind::Snapshot)) = SegmentFileKind::parse(&entry.name)
                && within.contains(&offset)
            {
                let removed = environment.disk.remove_if_present(&directory.join(&entry.name));
                environment.check_io("remove a snapshot", removed)?;
            }
        }
        Ok(())
    }

    /// Checkpoints how far the log is clean.
    fn checkpoint_clean_offset(&self, end: Offset) -> Result<(), CompactError> {
        let environment = &*self.state.environment;
        let _alone = self.state.segments.lock();
        self.state.ensure_available()?;
        if self.state.segments.truncation_count() != self.truncation_count {
            return Err(CompactError::Disturbed);
        }
        self.state.update_checkpoints(|marks| marks.first_dirty = Some(end));
        let disk = &*environment.disk;
        let written = environment.checkpoints.write_file(
            disk,
            CheckpointFile::FirstDirty,
            DurabilityLevel::PowerLoss,
        );
        Ok(environment.check_io("write clean offsets", written)?)
    }
}

/// Returns the index of a run of adjacent segments in the list.
fn place_of(segments: &SegmentList, sources: &[Arc<Segment>]) -> Option<usize> {
    let first = sources.first()?;
    let place = segments.iter().position(|segment| Arc::ptr_eq(segment, first))?;
    let there = segments.get(place..place + sources.len())?;
    let is_same = there.iter().zip(sources).all(|(there, source)| Arc::ptr_eq(there, source));
    is_same.then_some(place)
}

/// Returns the end offset of a run of adjacent segments, if it is in the list.
fn end_of(segments: &SegmentList, sources: &[Arc<Segment>]) -> Option<Offset> {
    let next = place_of(segments, sources)? + sources.len();
    segments.get(next).map(|next| next.base_offset)
}
