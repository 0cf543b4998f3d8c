//! Making a log durable, outside of the partition's lock. `group_commit` decides when.
//!
//! A sync covers everything that was appended before it started. A failed sync is final: the kernel
//! has marked the pages clean, so a later success would prove nothing.
//!
//! A [`FlushHandle`] first tries the sync journal, which serves many logs with one sync. It may do
//! so while another thread syncs the segments. The periodic sync journals the logs without
//! `flush.messages=1` in the same way, if many are slow (`directory/slow_logs`).
//!
//! Every sync raises the log's durable mark. Without the journal, a sync that a caller relies on
//! also syncs the mark, so that damage to the newest records cannot pass for a torn write.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use milena_protocol::ids::Offset;
use parking_lot::{MutexGuard, RwLockReadGuard};

use crate::disk::OpenMode;
use crate::disk::checkpoint::{self, DurabilityLevel};
use crate::disk::map::{self, SegmentMap};
use crate::error::StorageError;
use crate::fast_writes::segment_address::SegmentAddress;
use crate::fast_writes::sync_journal::{JournalGroup, JournalUse, JournaledSegment, SyncJournal};
use crate::log::current_location::LogPlace;
use crate::log::derived::epochs_check;
use crate::log::state::{LogState, PARTITION_METADATA, SegmentSync};
use crate::marks::LogMark;
use crate::segment::{Segment, manifest};
use crate::space::Purpose;

/// A handle that makes a log's records durable. Cheap to clone. Its methods block.
#[derive(Clone, Debug)]
pub struct FlushHandle {
    place: Arc<LogPlace>,
}

/// Identifies the sync journal of a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct JournalId(usize);

impl FlushHandle {
    pub(crate) fn new(place: Arc<LogPlace>) -> Self {
        Self { place }
    }

    /// Blocks until every record below `upto` (at most the log end) is durable. Fails if this or an
    /// earlier sync failed, which takes the directory offline.
    pub fn flush(&self, upto: Offset) -> Result<(), StorageError> {
        self.place.with(|state| {
            let _wait = state.is_awaited().then(|| state.environment.awaited_syncs.begin());
            let upto = upto.min(state.log_end());
            if state.durable_end() < upto {
                let entry = state.stage_entry(JournalUse::Awaited);
                write_to_journal(&state.environment.sync_journal, JournalUse::Awaited, entry);
            }
            if state.durable_end() < upto { state.flush(upto) } else { Ok(()) }
        })
    }

    /// Blocks until the followed epoch of a log whose records are durable survives a power loss.
    pub fn flush_marks(&self) -> Result<(), StorageError> {
        self.place.with(|state| {
            let _wait = state.environment.awaited_syncs.begin();
            state.refresh_durable_mark();
            state.environment.sync_marks()
        })
    }

    /// Returns the journal that is likely to take the log's unsynced bytes now.
    pub(crate) fn journal(&self) -> Option<JournalId> {
        let state = self.place.load();
        let journal =
            Some(&state.environment.sync_journal).filter(|it| it.has_space(JournalUse::Awaited))?;
        let active = state.active();
        let from = state.durability.durable_bytes_of(&active)?;
        let is_small = SyncJournal::is_small(active.size().saturating_sub(from));
        is_small.then(|| JournalId(std::ptr::from_ref(journal).addr()))
    }

    /// Makes all records of several logs durable with one sync of their journal. Blocks. Returns
    /// for each log whether that succeeded; the others need [`Self::flush`].
    pub fn flush_together<'a>(handles: impl IntoIterator<Item = &'a Self>) -> Vec<bool> {
        let states = handles.into_iter().map(|handle| Arc::clone(&handle.place.load()));
        let logs: Vec<_> = states.map(|state| (state.log_end(), state)).collect();
        // A log may have moved to another directory.
        for logs in logs.chunk_by(|(_, a), (_, b)| Arc::ptr_eq(&a.environment, &b.environment)) {
            let Some((_, first)) = logs.first() else { continue };
            let _wait = first.environment.awaited_syncs.begin();
            let unsynced = logs.iter().filter(|(end, state)| state.durable_end() < *end);
            let entries = unsynced.filter_map(|(_, state)| state.stage_entry(JournalUse::Awaited));
            write_to_journal(&first.environment.sync_journal, JournalUse::Awaited, entries);
        }
        logs.iter().map(|(end, state)| state.durable_end() >= *end).collect()
    }

    /// Returns the offset below which everything is durable.
    pub fn flushed_offset(&self) -> Offset {
        self.place.load().durable_end()
    }
}

/// The bytes of a log that are not durable, on their way to the sync journal.
pub(crate) struct StagedEntry<'a> {
    log: &'a LogState,
    _no_truncation: RwLockReadGuard<'a, ()>,
    segment: Arc<JournaledSegment>,
    active: Arc<Segment>,
    map: Arc<SegmentMap>,
    /// Later appends may be included, which `mark` does not claim.
    bytes: Range<u64>,
    mark: LogMark,
}

/// Writes entries with as few syncs as their size allows. Those that the journal rejects leave
/// their logs unchanged.
pub(crate) fn write_to_journal<'a>(
    journal: &SyncJournal,
    purpose: JournalUse,
    entries: impl IntoIterator<Item = StagedEntry<'a>>,
) {
    // Staging locks each log's tail, whose holder may be waiting for the journal.
    let mut entries = Vec::from_iter(entries).into_iter();
    while !entries.as_slice().is_empty()
        && let Some(mut group) = journal.begin_group(purpose)
    {
        let mut added = Vec::with_capacity(entries.len());
        group.reserve(entries.len(), entries.as_slice().iter().map(StagedEntry::size_bytes).sum());
        while !group.is_full()
            && let Some(entry) = entries.next()
        {
            added.extend(entry.add_to(&mut group).then_some(entry));
        }
        if group.write() {
            added.into_iter().for_each(StagedEntry::confirm);
        }
    }
}

impl StagedEntry<'_> {
    pub(crate) fn size_bytes(&self) -> u64 {
        self.bytes.end - self.bytes.start
    }

    fn add_to(&self, group: &mut JournalGroup<'_>) -> bool {
        let address = SegmentAddress {
            directory: SegmentAddress::name_of(&self.log.directory),
            topic_id: self.log.topic_id,
            base_offset: self.active.base_offset,
            position: self.bytes.start,
        };
        // A sealed segment's entries are retired only once, so none may follow.
        let is_closed = || self.active.sealed.load(Ordering::Acquire) || self.log.is_deleted();
        let is_valid = || self.map.is_intact() && !is_closed();
        let bytes = self.map.bytes(self.bytes.start as usize..self.bytes.end as usize);
        bytes.is_some_and(|bytes| group.add(&self.segment, &address, bytes, is_valid))
    }

    /// Notes that the entry is durable.
    fn confirm(self) {
        self.log.marks.raise_durable(self.log, self.mark);
        self.log.raise_journaled_end(self.mark.end);
        self.log.durability.note_journaled(&self.segment, self.bytes.end);
    }
}

impl LogState {
    /// Returns all that is not durable, unless only a sync of the segments can make it so.
    pub(crate) fn stage_entry(&self, purpose: JournalUse) -> Option<StagedEntry<'_>> {
        if self.is_awaited() && purpose == JournalUse::Background {
            return None;
        }
        // A truncation holds the lock for long, and must not delay the other logs.
        let _no_truncation = self.durability.try_begin_journaling()?;
        let (segment, from) = self.durability.journal_start()?;
        self.ensure_available().ok()?;
        let confirmed = self.marks.durable().map(|mark| mark.epoch);
        let (mark, active, map) = {
            // Recovery cuts a last batch whose new epoch no synced file confirms.
            let tail = Some(self.tail.lock()).filter(|tail| !tail.epochs_changed)?;
            let mark = Some(tail.mark).filter(|mark| Some(mark.epoch) == confirmed)?;
            (mark, self.active(), Arc::clone(tail.writer.as_ref()?.map()))
        };
        let bytes = from..active.size();
        // Retiring an entry syncs only the file, which lacks what the write buffer still has.
        let is_taken = active.file_id == segment.file_id
            && map.residency.is_in_file(bytes.end as usize)
            && !active.gaps.is_unsynced()
            && SyncJournal::is_small(bytes.end.checked_sub(from)?)
            && match purpose {
                JournalUse::Awaited => self.environment.sync_journal.offer(),
                JournalUse::Background => !self.durability.are_names_dirty(),
            };
        is_taken.then(|| StagedEntry {
            log: self,
            _no_truncation,
            segment,
            active,
            map,
            bytes,
            mark,
        })
    }

    /// Has the kernel begin to write the active segment, before a sync waits for that.
    pub(crate) fn start_write_back(&self) {
        // The sync reports a failure.
        let _ = self.active().file(&self.environment).inspect(|file| map::start_write_back(file));
    }

    /// Syncs the segments up to an offset.
    pub(crate) fn flush(&self, upto: Offset) -> Result<(), StorageError> {
        let upto = upto.min(self.log_end());
        if self.recovery_point() >= upto {
            return Ok(());
        }
        let mut sync = self.durability.lock();
        // The previous holder may have synced the records, or truncated them.
        if self.recovery_point() >= upto.min(self.log_end()) {
            return Ok(());
        }
        self.sync_segments(&mut sync)
    }

    fn sync_segments(&self, sync: &mut SegmentSync) -> Result<(), StorageError> {
        self.ensure_available()?;
        self.rewrite_inherited(sync)?;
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
        self.marks.raise_durable(self, mark);
        if self.is_awaited() && self.durable_end() < target {
            environment.sync_marks()?;
        }
        if let Some(active) = segments.last() {
            self.note_synced(active, mark.position);
        }
        self.durability.raise_recovery_point(self, target);
        Ok(())
    }

    /// Makes the leader epochs and the log's directory entries durable.
    fn sync_names(&self) -> Result<(), StorageError> {
        let environment = &self.environment;
        self.write_changed_epochs(DurabilityLevel::PowerLoss)?;
        self.sync_identity()?;
        if self.durability.take_names_dirty() {
            // In a compacted log, nothing else shows that a sealed segment has lost its end.
            if self.segments.load().len() > 1 {
                self.sync_file(manifest::FILE_NAME)
                    .inspect_err(|_| self.durability.mark_names_dirty())?;
            }
            for path in [&*self.directory, environment.root.as_path()] {
                environment
                    .sync_directory(path)
                    .inspect_err(|_| self.durability.mark_names_dirty())?;
            }
        }
        Ok(())
    }

    /// Writes the current leader epochs to their file.
    pub(crate) fn write_epochs(&self, survives: DurabilityLevel) -> io::Result<()> {
        let disk = &*self.environment.disk;
        self.epochs.store_with(|epochs| {
            epochs_check::write(disk, &self.directory, epochs, survives)?;
            let path = self.directory.join("leader-epoch-checkpoint");
            checkpoint::replace_atomically(disk, &path, epochs.render().as_bytes(), survives)
        })
    }

    /// Syncs the file with the log's topic id, once.
    fn sync_identity(&self) -> Result<(), StorageError> {
        if self.durability.is_identity_synced() {
            return Ok(());
        }
        self.sync_file(PARTITION_METADATA)?;
        self.durability.note_identity_synced();
        Ok(())
    }

    /// Syncs a small file of the log's directory, if it exists.
    fn sync_file(&self, name: &str) -> Result<(), StorageError> {
        let environment = &self.environment;
        match environment.disk.open(&self.directory.join(name), OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            opened => {
                let file = environment.check_io("open a file to sync", opened)?;
                let synced = environment.disk.sync_data(&file);
                synced.map_err(|error| environment.health.take_offline("fdatasync", &error))
            }
        }
    }

    /// Notes that a sync has covered the log up to a size of `segment`.
    fn note_synced(&self, segment: &Segment, size: u64) {
        // The metadata log does not use the journal.
        if !self.topic_id.is_reserved() {
            self.durability.note_synced(segment, size, || self.key());
        }
    }

    /// Writes the leader epochs if they are not in their file yet.
    fn write_changed_epochs(&self, survives: DurabilityLevel) -> Result<(), StorageError> {
        if !std::mem::take(&mut self.tail.lock().epochs_changed) {
            return Ok(());
        }
        let environment = &self.environment;
        let purpose =
            if self.topic_id.is_reserved() { Purpose::Metadata } else { Purpose::Deletion };
        let written = environment.space.write_for(purpose, 0, || {
            environment.check_io("write leader epochs", self.write_epochs(survives))
        });
        if written.is_err() {
            self.tail.lock().epochs_changed = true;
        }
        written
    }

    /// Prepares for a sync of the whole file system. Returns `None` if the log is being synced or
    /// truncated.
    pub(crate) fn begin_sync_all(&self) -> Result<Option<FileSystemSync<'_>>, StorageError> {
        let sync =
            self.durability.try_lock().filter(|it| it.inherited.is_none() && !self.is_deleted());
        let Some(_sync) = sync else { return Ok(None) };
        // Before the epochs and names, so that those of all that it covers are included.
        let (end, mark, active) = {
            let tail = self.tail.lock();
            (self.log_end(), tail.mark, self.active())
        };
        self.write_changed_epochs(DurabilityLevel::ProcessCrash)?;
        self.durability.take_names_dirty();
        Ok(Some(FileSystemSync { log: self, _sync, end, mark, active }))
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
        self.environment.checkpoints.mark_progress();
    }
}

/// A log's part in a sync of the whole file system. Its other syncs and truncations wait for it.
pub(crate) struct FileSystemSync<'a> {
    log: &'a LogState,
    _sync: MutexGuard<'a, SegmentSync>,
    end: Offset,
    mark: LogMark,
    active: Arc<Segment>,
}

impl FileSystemSync<'_> {
    /// Call it once the file system is synced, and sync the marks afterwards.
    pub(crate) fn raise_durable_mark(&self) {
        self.log.marks.raise_durable(self.log, self.mark);
    }

    pub(crate) fn end(self, has_succeeded: bool) {
        if has_succeeded {
            self.log.durability.note_identity_synced();
            self.log.note_synced(&self.active, self.mark.position);
            self.log.durability.raise_recovery_point(self.log, self.end);
        } else {
            self.log.durability.mark_names_dirty();
            self.log.tail.lock().epochs_changed = true;
        }
    }
}
