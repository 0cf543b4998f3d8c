//! Removing a part of a log: its oldest segments, or its end.
//!
//! A published byte never changes, so a segment's file is truncated only when no reader has a view
//! of it. New readers get the shorter segment first, and existing readers get a brief grace period.
//! If they keep their views, the retained part is written to a new file with the old name, and they
//! keep the old file. The space for that is checked before anything changes. The log can be opened
//! after every step: first the checkpoints drop offsets past the truncation point, then the indexes
//! do, then later segments are removed, last one first, and then the segment is truncated or
//! replaced. From there on the truncation cannot be undone, and a failure takes the directory
//! offline.

use std::fs::File;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::batch::Batch;

use crate::disk::OpenMode;
use crate::disk::checkpoint::{self, DurabilityLevel};
use crate::disk::map::SegmentMap;
use crate::disk::paths::with_suffix;
use crate::disk::verified_writes::is_full;
use crate::environment::DirectoryEnvironment;
use crate::environment::checkpoint_store::CheckpointFile;
use crate::error::{ReadError, StorageError};
use crate::health;
use crate::index::leader_epochs::LeaderEpochHistory;
use crate::index::producers::{ProducerStateManager, window};
use crate::index::{OffsetIndex, TimeIndex, TransactionIndex};
use crate::log::derived::log_start;
use crate::log::evidence::ReachedOffset;
use crate::log::intact_batches::scan_segment;
use crate::log::producer_replay;
use crate::log::state::{LogState, LogTail, SegmentList};
use crate::marks::LogMark;
use crate::segment::{Segment, SegmentFileKind, TimestampOffset};

/// Waiting for readers is worthwhile if it avoids copying at least this many bytes.
const WORTH_WAITING_BYTES: usize = 1 << 20;
/// How long to wait for readers.
const READER_WAIT: Duration = Duration::from_millis(50);
/// How long to wait for readers if there is no space for a copy.
const FULL_DISK_READER_WAIT: Duration = Duration::from_secs(2);
/// How long a truncation waits for descriptors or memory.
const RESOURCE_RETRY_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval for checking whether readers still hold views.
const READER_POLL_INTERVAL: Duration = Duration::from_micros(100);

/// The suffix of a removed file until it is unlinked.
const DELETED_SUFFIX: &str = ".deleted";

/// What an emptied log knows about the records before its start.
pub(crate) struct LogSeed<'a> {
    pub(crate) epochs: LeaderEpochHistory,
    pub(crate) producers: &'a ProducerStateManager,
}

impl LogState {
    /// Removes the `count` oldest segments from the list, which must have more than that. The
    /// caller holds `replacing` and disposes of their files.
    pub(crate) fn take_oldest(&self, tail: &mut LogTail, count: usize) -> SegmentList {
        let segments = self.segments.load_full();
        let Some(first_kept) = segments.get(count) else { return SegmentList::new() };
        let start = first_kept.base_offset;
        // Readers first: an offset below the new start is out of range from here on.
        self.raise_log_start(start);
        self.segments.store(Arc::new(segments.iter().skip(count).cloned().collect()));
        self.recompute_sealed_bytes();
        if self.change_epochs(|it| it.advance_start(self.earliest_offset())) {
            tail.epochs_changed = true;
        }
        self.environment.maintenance.mark_active(self.number);
        segments.iter().take(count).cloned().collect()
    }

    /// Renames a segment's files, so that they are unlinked later.
    pub(crate) fn discard(&self, segment: &Segment) -> Result<(), StorageError> {
        let environment = &self.environment;
        segment.close(environment);
        for kind in SegmentFileKind::ALL {
            let path = segment.path(kind);
            let removed = with_suffix(&path, DELETED_SUFFIX);
            match environment.disk.rename(&path, &removed) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                // The new name needs space, and unlinking does not.
                Err(error) if is_full(&error) => {
                    let unlinked = environment.disk.remove_if_present(&path);
                    environment.check_io("remove a segment", unlinked)?;
                }
                renamed => {
                    environment.check_io("remove a segment", renamed)?;
                    environment.maintenance.schedule_unlink(Some(self.number), removed);
                }
            }
        }
        Ok(())
    }

    /// Unlinks the files of a segment that was [discarded](Self::discard), without the delay.
    pub(crate) fn unlink_discarded(&self, segment: &Segment) {
        for kind in SegmentFileKind::ALL {
            // They are also scheduled.
            let _ = self
                .environment
                .disk
                .remove_file(&with_suffix(&segment.path(kind), DELETED_SUFFIX));
        }
    }

    /// Lowers checkpointed offsets that are past `end`.
    fn lower_checkpoints(&self, end: Offset, start: Option<Offset>) -> Result<(), StorageError> {
        let environment = &self.environment;
        let (disk, reached) = (&*environment.disk, ReachedOffset::Exactly(end.min(self.log_end())));
        environment.with_reserve(|| {
            let lowered = reached
                .write(disk, &self.directory, self.topic_id)
                .and_then(|file| disk.sync_data(&file).map_err(health::as_data_loss));
            environment.check_io("lower the reached offset", lowered)
        })?;
        let mut is_less_cleaned = false;
        self.update_checkpoints(|marks| {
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

    pub(crate) fn truncate_to(&self, end: Offset, now: Timestamp) -> Result<(), StorageError> {
        self.ensure_available()?;
        if end >= self.log_end() {
            return Ok(());
        }
        let first_base = self.segments.load().first().map(|segment| segment.base_offset);
        if first_base.is_some_and(|base| base > end) {
            return self.truncate_fully(end, now);
        }
        let _alone = self.replacing.lock();
        self.without_sync(|| {
            let mut saving = self.saving.lock();
            let mut tail = self.tail.lock();
            self.ensure_available()?;
            self.environment.settle(&self.key())?;
            let segments = self.segments.load_full();
            let keep = Self::segment_index(&segments, end);
            let Some(cut) = segments.get(keep).cloned() else { return Ok(()) };
            self.close_writer(&mut tail);
            let file = self.environment.check_io("open a segment", cut.file(&self.environment))?;
            self.check_space_for_copy(&cut)?;
            let end = self.end_before_hole(&cut, end);
            let (position, batches_end, actual_end) = match &cut.map(&self.environment)? {
                None => (0, cut.base_offset, end),
                Some(map) => {
                    let (position, end) = self.find_truncation_point(&cut, map, end)?;
                    let (batches_end, end) = self.end_before_gap(&cut, map, position, end);
                    (position, batches_end, end)
                }
            };
            self.lower_marks(&mut tail, (cut.base_offset, position as u64), batches_end)?;
            let was_doubted = cut.integrity.is_doubted();
            self.lower_checkpoints(actual_end, None)?;
            self.update_manifest(|entries| {
                entries.retain(|_, it| it.last_offset < cut.base_offset)
            })?;
            let short = Arc::new(self.shortened(&cut, position, actual_end)?);
            for segment in segments.iter().skip(keep + 1).rev() {
                self.retry_on_exhaustion(|| self.discard(segment))?;
            }
            if keep + 1 < segments.len() {
                // A power cut must not bring them back behind the shortened segment.
                self.retry_on_exhaustion(|| self.environment.sync_directory(&self.directory))?;
            }
            let mut kept: SegmentList = segments.iter().take(keep).cloned().collect();
            drop(segments);
            // From here on, readers cannot find the longer segment.
            let with_short: SegmentList = kept.iter().chain([&short]).cloned().collect();
            self.segments.store(Arc::new(with_short));
            self.cut_file(cut, &file, &short)?;
            kept.push(Arc::new(short.reopened(&self.environment)));
            let start = self.log_start().min(actual_end);
            saving.cut(actual_end);
            self.retry_on_exhaustion(|| {
                self.rebuild_after_truncation(&mut tail, &kept, start, actual_end, now)
            })?;
            if was_doubted {
                self.suspect(actual_end, 0);
            }
            // The whole batch that holds the log start offset was removed.
            if self.environment.checkpoints.marks(&self.topic, self.partition).log_start
                > Some(start)
            {
                self.persist_log_start(Some(start))?;
            }
            Ok(())
        })
    }

    /// Lowers a truncation offset that lies in a hole at the end of a segment to the start of the
    /// hole. Appends would otherwise turn the hole into a gap between batches, which is valid.
    fn end_before_hole(&self, segment: &Segment, end: Offset) -> Offset {
        let next = self.batch_rules(segment).offsets.end;
        match segment.end_of_batches(&self.environment) {
            Ok(last) if (segment.base_offset..end).contains(&last) => {
                if self.is_hole(segment, &(last..next)) { last } else { end }
            }
            _ => end,
        }
    }

    /// Lowers a truncation offset to the end of the batches before `position`, except within what
    /// this replica has compacted. The gap may come from a raised base offset in the first removed
    /// batch, and a follower that kept it would never fetch the records that belong there. Returns
    /// the end of those batches, and the offset.
    fn end_before_gap(
        &self,
        segment: &Segment,
        map: &SegmentMap,
        position: usize,
        end: Offset,
    ) -> (Offset, Offset) {
        let mut kept_end = segment.base_offset;
        let visited = segment.visit(map, 0..position, |_, batch| {
            kept_end = batch.next_offset();
            true
        });
        let floor = self.first_dirty_offset().unwrap_or(Offset::ZERO).max(self.log_start());
        if visited.is_err() || segment.integrity.is_doubted() {
            return (end, end);
        }
        (kept_end.min(end), kept_end.max(floor).min(end))
    }

    pub(crate) fn truncate_fully(&self, start: Offset, now: Timestamp) -> Result<(), StorageError> {
        self.restart_at(start, None, now)?;
        self.forget_tier_start()?;
        self.remote.reset(self.remote.is_tiered().then_some(start));
        Ok(())
    }

    /// Empties the log and starts it at an offset.
    pub(crate) fn restart_at(
        &self,
        start: Offset,
        seed: Option<LogSeed<'_>>,
        now: Timestamp,
    ) -> Result<(), StorageError> {
        self.ensure_available()?;
        let _alone = self.replacing.lock();
        self.without_sync(|| {
            let mut saving = self.saving.lock();
            let mut tail = self.tail.lock();
            self.ensure_available()?;
            self.environment.settle(&self.key())?;
            let is_unused = self.is_unused();
            self.clear_marks()?;
            if is_unused {
                self.set_first_start(start)?;
            } else {
                log_start::remove(&self.environment, &self.directory)?;
                self.lower_checkpoints(start, Some(start))?;
            }
            self.update_manifest(|entries| entries.clear())?;
            self.close_writer(&mut tail);
            let segments = self.segments.load_full();
            for segment in segments.iter().rev() {
                self.retry_on_exhaustion(|| self.discard(segment))?;
            }
            // No record is left that would show that epochs in the file are outdated.
            self.change_epochs(|it| it.clear());
            if !is_unused {
                self.retry_on_exhaustion(|| {
                    let written = self.write_epochs(DurabilityLevel::PowerLoss);
                    self.environment.check_io("write leader epochs", written)
                })?;
            }
            // Nor is any record of the old producers left.
            self.retry_on_exhaustion(|| self.remove_snapshots_after(Offset::NONE))?;
            saving.cut(Offset::NONE);
            if let Some(seed) = &seed {
                self.retry_on_exhaustion(|| self.write_seed(start, seed))?;
                saving.windows.push(start);
            }
            let empty = self.retry_on_exhaustion(|| self.create_segment(start))?;
            self.retry_on_exhaustion(|| {
                self.rebuild_after_truncation(&mut tail, &[Arc::clone(&empty)], start, start, now)
            })?;
            let empty = LogMark::at((start, 0), start, &self.epochs.read());
            self.update_written_mark(&mut tail, |mark| *mark = empty);
            Ok(())
        })
    }

    /// Whether no file has an offset or epoch of this log that a new start would contradict.
    fn is_unused(&self) -> bool {
        let marks = self.environment.checkpoints.marks(&self.topic, self.partition);
        self.log_end() == Offset::ZERO
            && marks.log_start.is_none()
            && marks.tail.is_none()
            && self.epochs.read().latest().is_none()
            && !self.directory.join("leader-epoch-checkpoint").exists()
    }

    /// Sets the start of an unused log without writing the checkpoint of all logs. A restored or
    /// replaced broker does this for every partition, which would take quadratic time.
    fn set_first_start(&self, start: Offset) -> Result<(), StorageError> {
        let environment = &self.environment;
        environment.with_reserve(|| {
            log_start::write_durably(environment, &self.directory, self.topic_id, start)
        })?;
        self.update_checkpoints(|marks| marks.log_start = Some(start));
        environment.checkpoints.mark_log_start_changed();
        Ok(())
    }

    /// Writes the producers before the epochs, so that a log with epochs has both after a crash.
    fn write_seed(&self, start: Offset, seed: &LogSeed<'_>) -> Result<(), StorageError> {
        let environment = &self.environment;
        // The window file is used only with a tail mark, which no power loss leaves valid.
        let windows = window::encode(seed.producers);
        for (kind, bytes, durability) in [
            (SegmentFileKind::Snapshot, seed.producers.encode(), DurabilityLevel::PowerLoss),
            (SegmentFileKind::Producers, windows, DurabilityLevel::ProcessCrash),
        ] {
            let path = kind.path(&self.directory, start);
            let written =
                checkpoint::replace_atomically(&*environment.disk, &path, &bytes, durability);
            environment.check_io("write a producer snapshot", written)?;
        }
        self.change_epochs(|it| *it = seed.epochs.clone());
        environment.check_io("write leader epochs", self.write_epochs(DurabilityLevel::PowerLoss))
    }

    /// Runs a step that must not fail midway through a truncation, because the log would have a
    /// hole or accept a batch twice. Waits for descriptors, and uses the reserved space on a full
    /// disk.
    fn retry_on_exhaustion<T>(
        &self,
        mut work: impl FnMut() -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        let environment = &self.environment;
        let mut poller = Poller::new(RESOURCE_RETRY_TIMEOUT);
        loop {
            match environment.with_reserve(&mut work) {
                Err(StorageError::Exhausted { .. }) if poller.pause() => {}
                Err(error) if error.is_transient() => {
                    let error = io::Error::other(error.to_string());
                    return Err(environment.health.take_offline("truncate a log", &error));
                }
                done => return done,
            }
        }
    }

    /// Publishes the shortened log and rebuilds what is derived from it.
    fn rebuild_after_truncation(
        &self,
        tail: &mut LogTail,
        segments: &[Arc<Segment>],
        start: Offset,
        end: Offset,
        now: Timestamp,
    ) -> Result<(), StorageError> {
        let active = segments.last().map(Arc::clone);
        self.remove_snapshots_after(end)?;
        tail.snapshots.clear();
        // The aborted transactions that were derived in doubt stay until the doubt is resolved.
        let doubt = tail.producers.doubt().filter(|doubt| (start..end).contains(&doubt.from));
        tail.producers_changed = true;
        // A reader that still sees the old end finds nothing past the new one.
        self.segments.store(Arc::new(segments.to_vec()));
        self.reset_offsets(start, end);
        self.note_reached_offset(ReachedOffset::Exactly(end));
        self.recompute_sealed_bytes();
        tail.epochs_changed |= self.change_epochs(|it| it.truncate_to(end));
        tail.is_trimmed = true;
        tail.first_timestamp = None;
        tail.created_at = now;
        tail.bytes_since_index = 0;
        tail.largest = TimestampOffset::NONE;
        if let Some(active) = active {
            self.visit_batches(&active, |batch| {
                tail.largest.observe(batch.max_timestamp(), batch.last_offset());
            })?;
        }
        self.drop_prepared(tail);
        tail.producers = producer_replay::as_of(self, end)?;
        doubt.into_iter().for_each(|doubt| tail.producers.keep_doubt(doubt));
        self.suspect_doubted(tail);
        self.mark_names_dirty();
        self.environment.maintenance.mark_active(self.number);
        self.environment.maintenance.request_save(self.number);
        Ok(())
    }

    fn visit_batches(
        &self,
        segment: &Segment,
        mut visitor: impl FnMut(&Batch<'_>),
    ) -> Result<(), StorageError> {
        if let Some(map) = segment.map(&self.environment)? {
            let visited = segment.visit(&map, 0..segment.limit(&map), |_, batch| {
                visitor(batch);
                true
            });
            segment.ensure_intact(&self.environment, &map)?;
            if visited.is_err() {
                let bounds = (segment.size(), self.log_end());
                scan_segment(&self.environment, segment, bounds, &mut |_, it| visitor(it))?;
                self.suspect(segment.base_offset, 0);
            }
        }
        Ok(())
    }

    /// The part of a segment before `position`, which ends at `end`, as a segment of its own. It
    /// still has the same file.
    fn shortened(
        &self,
        old: &Segment,
        position: usize,
        end: Offset,
    ) -> Result<Segment, StorageError> {
        let environment = &self.environment;
        let segment = Segment::new(
            environment,
            self.number,
            Arc::clone(&self.directory),
            old.base_offset,
            position as u64,
        );
        let (offsets, times) = environment.with_reserve(|| {
            let indexes = cut_indexes(environment, old, position as u64, end)
                .and_then(|indexes| segment.cut_gap_witnesses(environment).map(|()| indexes));
            environment.check_io("truncate an index", indexes)
        })?;
        segment.offset_index.store(Arc::new(offsets));
        *segment.time_index.lock() = times;
        Ok(segment)
    }

    /// Fails if the segment has readers and the disk has no space for a copy of the retained part.
    /// A retry may find space, or no readers.
    fn check_space_for_copy(&self, cut: &Segment) -> Result<(), StorageError> {
        let mut poller = Poller::new(FULL_DISK_READER_WAIT);
        while !self.has_space_for(cut.size()) && cut.has_readers() {
            if !poller.pause() {
                return Err(StorageError::Full);
            }
        }
        Ok(())
    }

    /// Returns whether a copy of `bytes` bytes fits on the disk. True if the disk does not report
    /// its space.
    fn has_space_for(&self, bytes: u64) -> bool {
        let space = self.environment.disk.space(&self.environment.root);
        space.ok().flatten().is_none_or(|space| space.usable_bytes > bytes)
    }

    /// Truncates the file that a shortened segment shares with `old`. Readers can no longer find
    /// `old`.
    fn cut_file(
        &self,
        old: Arc<Segment>,
        file: &File,
        short: &Segment,
    ) -> Result<(), StorageError> {
        let environment = &self.environment;
        old.close(environment);
        let bytes = short.size();
        let (has_space, sent_end) = (self.has_space_for(bytes), Arc::clone(&old.sent_end));
        let timeout = if !has_space {
            FULL_DISK_READER_WAIT
        } else if bytes < WORTH_WAITING_BYTES as u64 {
            Duration::ZERO
        } else {
            READER_WAIT
        };
        // On a full disk, a consumer of the removed records may find their checksum wrong.
        let is_in_sockets = || has_space && sent_end.load(Ordering::SeqCst) > bytes;
        if wait_until_released(old, timeout) && !is_in_sockets() {
            short.sent_end.fetch_max(sent_end.load(Ordering::SeqCst).min(bytes), Ordering::SeqCst);
            // Regardless of the error code, part of the file may be gone.
            let cut = self.cut_in_place(file, bytes);
            return cut
                .map_err(|error| environment.health.take_offline("truncate a segment", &error));
        }
        self.retry_on_exhaustion(|| {
            let map = short.map(environment)?;
            let stays = map.as_ref().and_then(|map| map.bytes(0..short.limit(map)));
            let replaced = self.replace_file(short, stays.unwrap_or_default());
            environment.check_io("truncate a segment", replaced)?;
            self.environment.sync_directory(&self.directory)
        })
    }

    fn cut_in_place(&self, file: &File, bytes: u64) -> io::Result<()> {
        let disk = &*self.environment.disk;
        disk.set_len(file, bytes)?;
        // Sync before anything else is written there, so that a power loss cannot mix old and new
        // data.
        disk.sync_data(file).map_err(health::as_data_loss)
    }

    /// Writes the retained bytes to a new file under the old name.
    fn replace_file(&self, short: &Segment, stays: &[u8]) -> io::Result<()> {
        let disk = &*self.environment.disk;
        let path = short.path(SegmentFileKind::Log);
        let temporary = with_suffix(&path, ".truncated");
        let file = disk.open(&temporary, OpenMode::Replace)?;
        disk.allocate(&file, 0, stays.len() as u64)?;
        if !stays.is_empty() {
            disk.write_at(&file, stays, 0)?;
        }
        crate::disk::map::views::ensure_intact(&[io::IoSlice::new(stays)])?;
        disk.sync_data(&file).map_err(health::as_data_loss)?;
        disk.rename(&temporary, &path)
    }

    /// Returns the position and base offset of the batch that holds `end`. That batch is removed
    /// entirely, and so is a damaged range that holds it.
    pub(crate) fn find_truncation_point(
        &self,
        segment: &Segment,
        map: &SegmentMap,
        end: Offset,
    ) -> Result<(usize, Offset), StorageError> {
        let located = segment.locate(&self.environment, map, end);
        segment.ensure_intact(&self.environment, map)?;
        match located {
            Err(ReadError::Storage(error)) => Err(error),
            Ok(Some(at)) if !segment.integrity.is_doubted() => {
                Ok((at.position, at.base_offset.min(end).max(segment.base_offset)))
            }
            Ok(None) if !segment.integrity.is_doubted() => Ok((segment.limit(map), end)),
            _ => self.find_point_among_damage(segment, end),
        }
    }

    fn find_point_among_damage(
        &self,
        segment: &Segment,
        end: Offset,
    ) -> Result<(usize, Offset), StorageError> {
        let bounds = (segment.size(), self.batch_rules(segment).offsets.end);
        let (mut position, mut offset) = (0, segment.base_offset);
        let scanned = scan_segment(&self.environment, segment, bounds, &mut |at, batch| {
            if batch.next_offset() <= end {
                (position, offset) = (at + batch.total_bytes() as u64, batch.next_offset());
            }
        })?;
        // Damage below the offset stays, to be repaired.
        let mut ranges = scanned.damage.iter();
        let kept = ranges.find(|it| it.bytes.start == position && it.offsets.end <= end);
        let (position, offset) =
            kept.map_or((position, offset), |it| (it.bytes.end, it.offsets.end));
        Ok((position as usize, offset))
    }

    fn remove_snapshots_after(&self, end: Offset) -> Result<(), StorageError> {
        let environment = &self.environment;
        let entries = environment.check_io("list a log", environment.disk.list(&self.directory))?;
        for entry in entries {
            if let Some((offset, SegmentFileKind::Snapshot | SegmentFileKind::Producers)) =
                SegmentFileKind::parse(&entry.name)
                && offset > end
            {
                let removed = environment.disk.remove_if_present(&self.directory.join(&entry.name));
                environment.check_io("remove a snapshot", removed)?;
            }
        }
        Ok(())
    }

    pub(crate) fn recompute_sealed_bytes(&self) {
        let segments = self.segments.load();
        let sealed = segments.iter().rev().skip(1).map(|segment| segment.size()).sum();
        self.set_sealed_bytes(sealed);
    }
}

/// Waits until there is no other reference to a segment and no view of its bytes; false if that
/// takes too long. The segment is not in the log any more, so there will be no new ones.
fn wait_until_released(segment: Arc<Segment>, timeout: Duration) -> bool {
    let mut poller = Poller::new(timeout);
    let Some(segment) = last_of(segment, &mut poller) else { return false };
    segment.into_maps().into_iter().all(|map| last_of(map, &mut poller).is_some())
}

fn last_of<T>(mut shared: Arc<T>, poller: &mut Poller) -> Option<T> {
    loop {
        shared = match Arc::try_unwrap(shared) {
            Ok(owned) => return Some(owned),
            Err(shared) if poller.pause() => shared,
            Err(_) => return None,
        };
    }
}

/// Paces the polls of a blocking wait, up to a timeout.
struct Poller {
    deadline: Instant,
    /// Bounds the wait in a simulation, whose clock does not advance while a thread sleeps.
    sleep_left: Duration,
}

impl Poller {
    fn new(timeout: Duration) -> Self {
        Self { deadline: Instant::now() + timeout, sleep_left: timeout }
    }

    /// Sleeps until the next poll, or returns false if the timeout has expired.
    fn pause(&mut self) -> bool {
        if self.sleep_left.is_zero() || Instant::now() >= self.deadline {
            return false;
        }
        self.sleep_left = self.sleep_left.saturating_sub(READER_POLL_INTERVAL);
        std::thread::sleep(READER_POLL_INTERVAL);
        true
    }
}

/// Truncates the index files to the entries below the log end.
fn cut_indexes(
    environment: &DirectoryEnvironment,
    old: &Segment,
    position: u64,
    end: Offset,
) -> io::Result<(OffsetIndex, TimeIndex)> {
    old.persist_indexes(environment)?;
    let disk = &*environment.disk;
    let relative = old.relative(end);
    let cut = |kind: SegmentFileKind, len: &dyn Fn(&[u8]) -> usize| -> io::Result<()> {
        let path = old.path(kind);
        let bytes = match std::fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(error),
        };
        // Old readers map this file, so it is replaced like the log itself.
        let temporary = with_suffix(&path, ".truncated");
        let file = disk.open(&temporary, OpenMode::Replace)?;
        let kept = bytes.get(..len(&bytes)).unwrap_or_default();
        disk.write_at(&file, kept, 0)?;
        disk.rename(&temporary, &path)
    };
    cut(SegmentFileKind::OffsetIndex, &|bytes| OffsetIndex::valid_prefix(bytes, position) * 8)?;
    cut(SegmentFileKind::TimeIndex, &|bytes| TimeIndex::valid_prefix(bytes, relative).0 * 12)?;
    cut(SegmentFileKind::TransactionIndex, &|bytes| {
        TransactionIndex::decode(bytes, end).file_bytes()
    })?;
    let offsets = std::fs::read(old.path(SegmentFileKind::OffsetIndex)).unwrap_or_default();
    let times = std::fs::read(old.path(SegmentFileKind::TimeIndex)).unwrap_or_default();
    let (count, last) = TimeIndex::valid_prefix(&times, relative);
    old.sealed.store(true, Ordering::Release);
    Ok((
        OffsetIndex::with_file(OffsetIndex::valid_prefix(&offsets, position)),
        TimeIndex::with_file(count, last),
    ))
}
