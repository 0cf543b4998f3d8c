//! The steps of a truncation, in the order that a crash between any two requires.

use std::sync::Arc;

use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::batch::Batch;

use super::files::{check_space_for_copy, cut_file, shortened};
use super::point::{end_before_gap, end_before_hole, find_truncation_point};
use super::waiting::retry_on_exhaustion;
use crate::disk::checkpoint::{self, DurabilityLevel};
use crate::environment::checkpoint_store::CheckpointFile;
use crate::error::StorageError;
use crate::health;
use crate::index::leader_epochs::LeaderEpochHistory;
use crate::index::producers::{ProducerStateManager, window};
use crate::log::derived::log_start;
use crate::log::evidence::ReachedOffset;
use crate::log::intact_batches::scan_segment;
use crate::log::producer_replay;
use crate::log::state::{ExclusiveLocks, LogState, SegmentList};
use crate::log::writer::Log;
use crate::marks::LogMark;
use crate::segment::{Segment, SegmentFileKind, TimestampOffset};

impl Log {
    /// Announces a [truncation](Self::truncate_to). The first of several announced ones then writes
    /// the directory's checkpoint files for all of them. Harmless if no truncation follows.
    pub fn expect_truncation(&self, end: Offset) {
        if end < self.log_end_offset() {
            self.state.update_checkpoints(|marks| {
                marks.tail = None;
                marks.recovery_point = marks.recovery_point.map(|offset| offset.min(end));
            });
        }
    }

    /// Truncates the log to `end`, or to the start of the batch that contains `end`. A gap before
    /// that offset is removed too, unless this replica has compacted it. Readers keep the bytes
    /// they hold.
    pub fn truncate_to(&mut self, end: Offset, now: Timestamp) -> Result<(), StorageError> {
        self.state.ensure_available()?;
        if end < self.log_end_offset() {
            let first_base = self.state.segments.load().first().map(|segment| segment.base_offset);
            if first_base.is_some_and(|base| base > end) {
                return self.truncate_fully_and_start_at(end, now);
            }
            Truncation::begin(&self.state)?.cut_at(end, now)?;
        }
        self.note_truncation();
        Ok(())
    }

    /// Empties the log and restarts it at `start`.
    pub fn truncate_fully_and_start_at(
        &mut self,
        start: Offset,
        now: Timestamp,
    ) -> Result<(), StorageError> {
        let state = &*self.state;
        Truncation::begin(state)?.restart_at(start, None, now)?;
        state.forget_tier_start()?;
        state.remote.reset(state.remote.is_tiered().then_some(start));
        self.note_truncation();
        Ok(())
    }

    pub(crate) fn note_truncation(&mut self) {
        self.recovered_end = self.recovered_end.min(self.log_end_offset());
        self.acknowledged_end = self.acknowledged_end.min(self.log_end_offset());
        self.quarantined = None;
    }
}

/// What an emptied log knows about the records before its start.
pub(crate) struct LogSeed<'a> {
    pub(crate) epochs: LeaderEpochHistory,
    pub(crate) producers: &'a ProducerStateManager,
}

/// One truncation. It holds the log's locks, so only readers see the states between its steps.
pub(crate) struct Truncation<'a> {
    log: &'a LogState,
    locks: ExclusiveLocks<'a>,
}

impl<'a> Truncation<'a> {
    /// Locks the log, and settles what the write buffer and the sync journal have of it.
    pub(crate) fn begin(log: &'a LogState) -> Result<Self, StorageError> {
        // The locks of an offline log may be held by a thread that hangs.
        log.ensure_available()?;
        let locks = log.lock_exclusively();
        log.ensure_available()?;
        log.environment.settle(&log.key())?;
        Ok(Self { log, locks })
    }

    /// Removes the records from `end` on, which is within the segments.
    fn cut_at(mut self, end: Offset, now: Timestamp) -> Result<(), StorageError> {
        let log = self.log;
        let segments = log.segments.load_full();
        let keep = LogState::segment_index(&segments, end);
        let Some(cut) = segments.get(keep).cloned() else { return Ok(()) };
        log.tail.close_writer(&mut self.locks.tail);
        let file = log.environment.check_io("open a segment", cut.file(&log.environment))?;
        let end = end_before_hole(log, &cut, end);
        let (position, batches_end, actual_end) = match &cut.map(&log.environment)? {
            None => (0, cut.base_offset, end),
            Some(map) => {
                let (position, end) = find_truncation_point(log, &cut, map, end)?;
                let (batches_end, end) = end_before_gap(log, &cut, map, position, end);
                (position, batches_end, end)
            }
        };
        check_space_for_copy(log, &cut, &file, position as u64)?;
        self.lower_marks((cut.base_offset, position as u64), batches_end)?;
        let was_doubted = cut.integrity.is_doubted();
        self.lower_checkpoints(actual_end, None)?;
        log.update_manifest(|entries| entries.retain(|_, it| it.last_offset < cut.base_offset))?;
        let short = Arc::new(shortened(log, &cut, position, actual_end)?);
        for segment in segments.iter().skip(keep + 1).rev() {
            retry_on_exhaustion(log, || log.discard(segment))?;
        }
        if keep + 1 < segments.len() {
            // A power cut must not bring them back behind the shortened segment.
            retry_on_exhaustion(log, || log.environment.sync_directory(&log.directory))?;
        }
        let mut kept: SegmentList = segments.iter().take(keep).cloned().collect();
        drop(segments);
        // From here on, readers cannot find the longer segment.
        let with_short: SegmentList = kept.iter().chain([&short]).cloned().collect();
        log.segments.replace(with_short);
        cut_file(log, cut, &file, &short)?;
        kept.push(Arc::new(short.reopened(&log.environment)));
        let start = log.log_start().min(actual_end);
        self.locks.saving.cut(actual_end);
        retry_on_exhaustion(log, || self.rebuild(&kept, start, actual_end, now))?;
        if was_doubted {
            log.suspect(actual_end, 0);
        }
        // The whole batch that holds the log start offset was removed.
        if log.environment.checkpoints.marks(&log.topic, log.partition).log_start > Some(start) {
            log.persist_log_start(Some(start))?;
        }
        Ok(())
    }

    /// Empties the log and starts it at an offset.
    pub(crate) fn restart_at(
        mut self,
        start: Offset,
        seed: Option<LogSeed<'_>>,
        now: Timestamp,
    ) -> Result<(), StorageError> {
        let log = self.log;
        let is_unused = self.is_unused();
        self.clear_marks()?;
        if is_unused {
            self.set_first_start(start)?;
        } else {
            log_start::remove(&log.environment, &log.directory)?;
            self.lower_checkpoints(start, Some(start))?;
        }
        log.update_manifest(|entries| entries.clear())?;
        log.tail.close_writer(&mut self.locks.tail);
        let segments = log.segments.load_full();
        for segment in segments.iter().rev() {
            retry_on_exhaustion(log, || log.discard(segment))?;
        }
        // No record is left that would show that epochs in the file are outdated.
        log.change_epochs(|it| it.clear());
        if !is_unused {
            retry_on_exhaustion(log, || {
                let written = log.write_epochs(DurabilityLevel::PowerLoss);
                log.environment.check_io("write leader epochs", written)
            })?;
        }
        // Nor is any record of the old producers left.
        retry_on_exhaustion(log, || self.remove_snapshots_after(Offset::NONE))?;
        self.locks.saving.cut(Offset::NONE);
        if let Some(seed) = &seed {
            retry_on_exhaustion(log, || self.write_seed(start, seed))?;
            self.locks.saving.windows.push(start);
        }
        let empty = retry_on_exhaustion(log, || log.create_segment(start))?;
        retry_on_exhaustion(log, || self.rebuild(&[Arc::clone(&empty)], start, start, now))?;
        let empty = LogMark::at((start, 0), start, &log.epochs.read());
        log.update_written_mark(&mut self.locks.tail, |mark| *mark = empty);
        Ok(())
    }

    /// Publishes the shortened log and rebuilds what is derived from it.
    fn rebuild(
        &mut self,
        segments: &[Arc<Segment>],
        start: Offset,
        end: Offset,
        now: Timestamp,
    ) -> Result<(), StorageError> {
        let log = self.log;
        let active = segments.last().map(Arc::clone);
        self.remove_snapshots_after(end)?;
        let tail = &mut *self.locks.tail;
        tail.snapshots.clear();
        // The aborted transactions that were derived in doubt stay until the doubt is resolved.
        let doubt = tail.producers.doubt().filter(|doubt| (start..end).contains(&doubt.from));
        tail.producers_changed = true;
        // A reader that still sees the old end finds nothing past the new one.
        log.segments.replace(segments.to_vec());
        log.segments.note_truncation();
        self.locks.syncs.reset_offsets(log, start, end);
        log.note_reached_offset(ReachedOffset::Exactly(end));
        tail.epochs_changed |= log.change_epochs(|it| it.truncate_to(end));
        tail.is_trimmed = true;
        tail.first_timestamp = None;
        tail.created_at = now;
        tail.bytes_since_index = 0;
        tail.largest = TimestampOffset::NONE;
        if let Some(active) = active {
            visit_batches(log, &active, |batch| {
                tail.largest.observe(batch.max_timestamp(), batch.last_offset());
            })?;
        }
        log.drop_prepared(tail);
        tail.producers = producer_replay::as_of(log, end)?;
        doubt.into_iter().for_each(|doubt| tail.producers.keep_doubt(doubt));
        log.suspect_doubted(tail);
        log.durability.mark_names_dirty();
        log.environment.maintenance.mark_active(log.number);
        log.environment.maintenance.request_save(log.number);
        Ok(())
    }

    /// Lowers both marks durably, before the log is cut at `position` of a segment.
    fn lower_marks(&mut self, place: (Offset, u64), end: Offset) -> Result<(), StorageError> {
        let (log, tail) = (self.log, &mut *self.locks.tail);
        let lowered = LogMark {
            committed: tail.mark.committed.min(end),
            followed_epoch: tail.mark.followed_epoch,
            ..LogMark::at(place, end, &log.epochs.read())
        };
        log.update_written_mark(tail, |mark| *mark = lowered);
        log.marks.lower_durable(log, lowered);
        log.environment.sync_marks()
    }

    /// Removes both marks durably, before the log is emptied.
    fn clear_marks(&self) -> Result<(), StorageError> {
        let known = self.log.marks.clear();
        // The mark of an empty log at offset 0 is true of every log.
        let is_needed = known.is_some_and(|mark| mark.end > Offset::ZERO);
        if is_needed { self.log.environment.sync_marks() } else { Ok(()) }
    }

    /// Lowers checkpointed offsets that are past `end`.
    fn lower_checkpoints(&self, end: Offset, start: Option<Offset>) -> Result<(), StorageError> {
        let environment = &self.log.environment;
        let (disk, reached) =
            (&*environment.disk, ReachedOffset::Exactly(end.min(self.log.log_end())));
        environment.with_reserve(|| {
            let lowered = reached
                .write(disk, &self.log.directory, self.log.topic_id)
                .and_then(|file| disk.sync_data(&file).map_err(health::as_data_loss));
            environment.check_io("lower the reached offset", lowered)
        })?;
        let mut is_less_cleaned = false;
        self.log.update_checkpoints(|marks| {
            is_less_cleaned = marks.first_dirty > Some(end);
            marks.first_dirty = marks.first_dirty.map(|offset| offset.min(end));
            marks.tail = None;
            marks.recovery_point = marks.recovery_point.map(|offset| offset.min(end));
            marks.high_watermark = marks.high_watermark.map(|offset| offset.min(end));
            if start.is_some() {
                marks.log_start = start;
            }
        });
        for page in CheckpointFile::ALL {
            let is_changed = match page {
                CheckpointFile::LogStart => start.is_some(),
                CheckpointFile::FirstDirty => is_less_cleaned,
                CheckpointFile::RecoveryPoint
                | CheckpointFile::HighWatermark
                | CheckpointFile::Tail => environment.checkpoints.has_lowered_offsets(page),
            };
            if is_changed {
                let written = environment.checkpoints.write_file(
                    &*environment.disk,
                    page,
                    DurabilityLevel::PowerLoss,
                );
                environment.check_io("write checkpoints", written)?;
            }
        }
        Ok(())
    }

    /// Whether no file has an offset or epoch of this log that a new start would contradict.
    fn is_unused(&self) -> bool {
        let marks = self.log.environment.checkpoints.marks(&self.log.topic, self.log.partition);
        self.log.log_end() == Offset::ZERO
            && marks.log_start.is_none()
            && marks.tail.is_none()
            && self.log.epochs.read().latest().is_none()
            && !self.log.directory.join("leader-epoch-checkpoint").exists()
    }

    /// Sets the start of an unused log without writing the checkpoint of all logs. A restored or
    /// replaced broker does this for every partition, which would take quadratic time.
    fn set_first_start(&self, start: Offset) -> Result<(), StorageError> {
        let environment = &self.log.environment;
        environment.with_reserve(|| {
            log_start::write_durably(environment, &self.log.directory, self.log.topic_id, start)
        })?;
        self.log.update_checkpoints(|marks| marks.log_start = Some(start));
        environment.checkpoints.mark_log_start_changed();
        Ok(())
    }

    /// Writes the producers before the epochs, so that a log with epochs has both after a crash.
    fn write_seed(&self, start: Offset, seed: &LogSeed<'_>) -> Result<(), StorageError> {
        let environment = &self.log.environment;
        // The window file is used only with a tail mark, which no power loss leaves valid.
        let windows = window::encode(seed.producers);
        for (kind, bytes, durability) in [
            (SegmentFileKind::Snapshot, seed.producers.encode(), DurabilityLevel::PowerLoss),
            (SegmentFileKind::Producers, windows, DurabilityLevel::ProcessCrash),
        ] {
            let path = kind.path(&self.log.directory, start);
            let written =
                checkpoint::replace_atomically(&*environment.disk, &path, &bytes, durability);
            environment.check_io("write a producer snapshot", written)?;
        }
        self.log.change_epochs(|it| *it = seed.epochs.clone());
        environment
            .check_io("write leader epochs", self.log.write_epochs(DurabilityLevel::PowerLoss))
    }

    fn remove_snapshots_after(&self, end: Offset) -> Result<(), StorageError> {
        let environment = &self.log.environment;
        let entries =
            environment.check_io("list a log", environment.disk.list(&self.log.directory))?;
        for entry in entries {
            if let Some((offset, SegmentFileKind::Snapshot | SegmentFileKind::Producers)) =
                SegmentFileKind::parse(&entry.name)
                && offset > end
            {
                let removed =
                    environment.disk.remove_if_present(&self.log.directory.join(&entry.name));
                environment.check_io("remove a snapshot", removed)?;
            }
        }
        Ok(())
    }
}

fn visit_batches(
    log: &LogState,
    segment: &Segment,
    mut visitor: impl FnMut(&Batch<'_>),
) -> Result<(), StorageError> {
    if let Some(map) = segment.map(&log.environment)? {
        let visited = segment.visit(&map, 0..segment.limit(&map), |_, batch| {
            visitor(batch);
            true
        });
        segment.ensure_intact(&log.environment, &map)?;
        if visited.is_err() {
            let bounds = (segment.size(), log.log_end());
            scan_segment(&log.environment, segment, bounds, &mut |_, it| visitor(it))?;
            log.suspect(segment.base_offset, 0);
        }
    }
    Ok(())
}
