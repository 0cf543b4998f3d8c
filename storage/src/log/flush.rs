//! Making a log durable: group commit, outside of the partition's lock.
//!
//! One caller at a time syncs everything that was appended before it started. The others wait, and
//! one whose offset is still not covered syncs next. A failed sync is final: the kernel has marked
//! the pages clean, so a later success would prove nothing.
//!
//! With `flush.messages=1`, a [`FlushHandle`] first tries the sync journal, which serves all logs
//! with one sync.
//!
//! Every sync raises the log's durable mark. Without the journal, a sync that a caller relies on
//! also syncs the mark, so that damage to the newest records cannot pass for a torn write.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use milena_protocol::ids::Offset;
use parking_lot::MutexGuard;

use crate::disk::checkpoint::DurabilityLevel;
use crate::environment::marks::LogMark;
use crate::environment::segment_address::SegmentAddress;
use crate::environment::sync_journal::{GroupOutcome, JournaledSegment};
use crate::error::StorageError;
use crate::log::current_location::LogPlace;
use crate::log::state::{LogState, SyncState};
use crate::segment::{Segment, SegmentFileKind, manifest};

/// A handle for waiting until a log's records are durable. Cheap to clone. Its methods block.
#[derive(Clone, Debug)]
pub struct FlushHandle {
    place: Arc<LogPlace>,
}

/// Identifies the sync journal of a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct JournalId(usize);

/// A log's bytes in a group of the sync journal that may not be written yet.
struct JournalEntry {
    segment: Arc<JournaledSegment>,
    /// The mark and the segment size up to which the group has the bytes.
    mark: LogMark,
    size: u64,
    group: GroupOutcome,
}

impl FlushHandle {
    pub(crate) fn new(place: Arc<LogPlace>) -> Self {
        Self { place }
    }

    /// Blocks until every record below `upto` (at most the log end) is durable. Calls that arrive
    /// during a sync share the next one.
    ///
    /// # Errors
    /// Fails if this or an earlier sync failed, which takes the directory offline.
    pub fn flush(&self, upto: Offset) -> Result<(), StorageError> {
        self.place.with(|state| state.commit(upto))
    }

    /// Blocks until the followed epoch of a log whose records are durable survives a power loss.
    ///
    /// # Errors
    /// Fails if the sync fails.
    pub fn flush_marks(&self) -> Result<(), StorageError> {
        self.place.with(|state| {
            state.refresh_durable_mark();
            state.environment.sync_marks()
        })
    }

    /// Returns the journal that [`Self::flush_together`] would use, if there is one now.
    pub fn journal(&self) -> Option<JournalId> {
        let state = self.place.load();
        let journal = &state.environment.sync_journal;
        journal.is_open().then(|| JournalId(std::ptr::from_ref(journal).addr()))
    }

    /// Makes all records of several logs durable with one sync of each journal. Blocks. Returns for
    /// each log whether that succeeded; the others need [`Self::flush`].
    pub fn flush_together<'a>(handles: impl IntoIterator<Item = &'a Self>) -> Vec<bool> {
        let add = |handle: &Self| {
            let state = Arc::clone(&handle.place.load());
            let is_durable = state.durable_end() >= state.log_end();
            // A truncation holds the lock for long, and must not delay the other logs.
            let sync = state.sync.try_lock().filter(|_| !is_durable);
            let entry = sync.and_then(|sync| state.add_to_journal(sync));
            (state, entry, is_durable)
        };
        let added: Vec<_> = handles.into_iter().map(add).collect();
        let finished = added.into_iter().map(|(state, entry, is_durable)| {
            entry.map_or(is_durable, |entry| state.wait_for_journal(&entry))
        });
        finished.collect()
    }

    /// Returns the offset below which everything is durable.
    pub fn flushed_offset(&self) -> Offset {
        self.place.load().durable_end()
    }
}

impl LogState {
    fn commit(&self, upto: Offset) -> Result<(), StorageError> {
        let upto = upto.min(self.log_end());
        if self.durable_end() >= upto {
            return Ok(());
        }
        let entry = self.add_to_journal(self.sync.lock());
        if entry.is_some_and(|entry| self.wait_for_journal(&entry)) {
            return Ok(());
        }
        self.flush(upto)
    }

    /// Copies all that is not durable to the sync journal, if it can take it. Truncations then wait
    /// until the caller has called [`Self::wait_for_journal`].
    fn add_to_journal(&self, mut sync: MutexGuard<'_, SyncState>) -> Option<JournalEntry> {
        let (journaled, from) = sync.durable.clone()?;
        sync.journaling += 1;
        drop(sync);
        let entry = self.copy_to_journal(journaled, from);
        if entry.is_none() {
            self.sync.lock().journaling -= 1;
            self.sync_ended.notify_all();
        }
        entry
    }

    /// Waits until an entry is written, and returns whether it is durable.
    fn wait_for_journal(&self, entry: &JournalEntry) -> bool {
        let is_durable = self.environment.sync_journal.wait_for(&entry.group);
        let mut sync = self.sync.lock();
        sync.journaling -= 1;
        if is_durable {
            self.raise_durable_mark(entry.mark);
            self.raise_journaled_end(entry.mark.end);
            let durable = sync.durable.as_mut().filter(|it| it.0.file_id == entry.segment.file_id);
            durable.into_iter().for_each(|(_, bytes)| *bytes = entry.size.max(*bytes));
        }
        drop(sync);
        self.sync_ended.notify_all();
        is_durable
    }

    fn copy_to_journal(&self, segment: Arc<JournaledSegment>, from: u64) -> Option<JournalEntry> {
        self.ensure_available().ok()?;
        let (mark, active, map) = {
            // Recovery cuts a last batch whose new epoch no synced file confirms.
            let tail = Some(self.tail.lock()).filter(|tail| !tail.epochs_changed)?;
            let confirmed = self.durable_mark.lock().map(|mark| mark.epoch);
            let mark = Some(tail.mark).filter(|mark| Some(mark.epoch) == confirmed)?;
            (mark, self.active(), Arc::clone(tail.writer.as_ref()?.map()))
        };
        // Later appends may be included, which the mark does not claim.
        let size = active.size();
        let bytes = map.bytes(from as usize..size as usize)?;
        let address = SegmentAddress {
            directory: SegmentAddress::name_of(&self.directory),
            topic_id: self.topic_id,
            base_offset: active.base_offset,
            position: from,
        };
        // A sealed segment's entries are retired only once, so none may follow.
        let is_valid = || map.is_intact() && !active.sealed.load(Ordering::Acquire);
        // Retiring an entry syncs only the file, which lacks what the write buffer still has from
        // before `flush.messages` was set.
        if active.file_id != segment.file_id || !map.residency.is_in_file(size as usize) {
            return None;
        }
        if active.gaps.is_unsynced() {
            return None;
        }
        let group = self.environment.sync_journal.add(&segment, &address, bytes, is_valid)?;
        Some(JournalEntry { segment, mark, size, group })
    }

    /// Notes that a sync has covered the log up to a size of `segment`.
    fn note_synced(&self, segment: &Segment, size: u64) {
        let is_durable = self.config.load().flush_messages == 1 && !self.topic_id.is_reserved();
        let mut sync = self.sync.lock();
        match &mut sync.durable {
            durable if !is_durable => *durable = None,
            Some((known, bytes)) if known.file_id == segment.file_id => *bytes = size.max(*bytes),
            durable => {
                let (file_id, path) = (segment.file_id, segment.path(SegmentFileKind::Log));
                let journaled = JournaledSegment { partition: self.key(), file_id, path };
                *durable = Some((Arc::new(journaled), size));
            }
        }
    }

    /// Syncs the segments up to an offset.
    pub(crate) fn flush(&self, upto: Offset) -> Result<(), StorageError> {
        let upto = upto.min(self.log_end());
        // A truncation may lower the log end meanwhile.
        while self.recovery_point() < upto.min(self.log_end()) {
            let mut sync = self.sync.lock();
            if sync.running {
                self.sync_ended.wait(&mut sync);
                self.ensure_available()?;
                continue;
            }
            if self.recovery_point() >= upto {
                break;
            }
            sync.running = true;
            drop(sync);
            let result = self.sync_now();
            self.sync.lock().running = false;
            self.sync_ended.notify_all();
            result?;
        }
        Ok(())
    }

    /// Runs `work` while no sync runs, for changes that must not happen during one.
    pub(crate) fn without_sync<T>(&self, work: impl FnOnce() -> T) -> T {
        let mut sync = self.sync.lock();
        while sync.running || sync.journaling > 0 {
            self.sync_ended.wait(&mut sync);
        }
        work()
    }

    fn sync_now(&self) -> Result<(), StorageError> {
        self.ensure_available()?;
        self.rewrite_inherited()?;
        let environment = &self.environment;
        let from = self.recovery_point();
        let (target, mark, segments) = {
            let tail = self.tail.lock();
            (self.log_end(), tail.mark, self.segments.load_full())
        };
        // In the order of offsets, so that a power cut in between leaves no hole.
        for segment in segments.iter().skip(Self::segment_index(&segments, from)) {
            if segment.base_offset < target {
                environment.write_buffer.write_segment(segment.file_id)?;
                let file = match segment.file(environment) {
                    // Removed by retention or with its log, so there is nothing to sync.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                    file => environment.check_io("open a segment to sync", file)?,
                };
                environment
                    .disk
                    .sync_data(&file)
                    .map_err(|error| environment.health.take_offline("fdatasync", &error))?;
                environment
                    .check_io("sync gap witnesses", segment.sync_gap_witnesses(environment))?;
            }
        }
        self.sync_names()?;
        self.raise_durable_mark(mark);
        let is_awaited = self.config.load().flush_messages == 1 || self.topic_id.is_reserved();
        if is_awaited && self.durable_end() < target {
            environment.sync_marks()?;
        }
        if let Some(active) = segments.last() {
            self.note_synced(active, mark.position);
        }
        self.raise_recovery_point(target);
        Ok(())
    }

    /// Makes the leader epochs and the log's directory entries durable.
    fn sync_names(&self) -> Result<(), StorageError> {
        let environment = &self.environment;
        self.write_changed_epochs(DurabilityLevel::PowerLoss)?;
        self.sync_identity()?;
        if self.take_names_dirty() {
            // In a compacted log, nothing else shows that a sealed segment has lost its end.
            if self.segments.load().len() > 1 {
                self.sync_file(manifest::FILE_NAME).inspect_err(|_| self.mark_names_dirty())?;
            }
            for path in [&*self.directory, environment.root.as_path()] {
                if let Err(error) = environment.disk.sync_directory(path) {
                    self.mark_names_dirty();
                    return Err(environment
                        .health
                        .classify_sync_failure("sync a directory", &error));
                }
            }
        }
        Ok(())
    }

    /// Writes the leader epochs if they are not in their file yet.
    fn write_changed_epochs(&self, survives: DurabilityLevel) -> Result<(), StorageError> {
        if !std::mem::take(&mut self.tail.lock().epochs_changed) {
            return Ok(());
        }
        let environment = &self.environment;
        let written = environment.with_reserve(|| {
            environment.check_io("write leader epochs", self.write_epochs(survives))
        });
        if written.is_err() {
            self.tail.lock().epochs_changed = true;
        }
        written
    }

    /// Prepares for a sync of the whole file system. Other syncs and truncations wait until
    /// [`end_sync_all`](Self::end_sync_all). Returns the log end offset and the written mark, or
    /// `None` if a sync is already running.
    pub(crate) fn begin_sync_all(&self) -> Result<Option<(Offset, LogMark)>, StorageError> {
        let mut sync = self.sync.lock();
        if sync.running || sync.inherited.is_some() || self.is_deleted() {
            return Ok(None);
        }
        // Before the epochs and names, so that those of all that it covers are included.
        let reached = {
            let tail = self.tail.lock();
            (self.log_end(), tail.mark)
        };
        self.write_changed_epochs(DurabilityLevel::ProcessCrash)?;
        self.take_names_dirty();
        sync.running = true;
        Ok(Some(reached))
    }

    /// Completes a file system sync, which covered everything up to `end` if that is given.
    pub(crate) fn end_sync_all(&self, end: Option<Offset>) {
        match end {
            Some(end) => self.raise_recovery_point(end),
            None => {
                self.mark_names_dirty();
                self.tail.lock().epochs_changed = true;
            }
        }
        self.sync.lock().running = false;
        self.sync_ended.notify_all();
    }

    /// Records in the checkpoints how far the log is synced and committed.
    pub(crate) fn record_checkpoints(&self) {
        self.refresh_durable_mark();
        let watermark = self.high_watermark();
        // Recovery trusts segments below the recovery point, so they must be finalized.
        let segments = self.segments.load();
        let sealed = segments.iter().take(segments.len().saturating_sub(1));
        let unfinished =
            sealed.into_iter().find(|segment| !segment.finished.load(Ordering::Acquire));
        let point = self.recovery_point();
        let point = unfinished.map_or(point, |segment| point.min(segment.base_offset));
        self.update_checkpoints(|marks| {
            marks.recovery_point = Some(point);
            marks.high_watermark = Some(watermark);
        });
    }
}
