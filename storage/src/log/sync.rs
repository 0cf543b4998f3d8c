//! One sync of a log's files, by itself or as part of a sync of the whole file system.

use std::io;
use std::sync::Arc;

use milena_protocol::ids::Offset;
use parking_lot::MutexGuard;

use crate::disk::OpenMode;
use crate::disk::checkpoint::DurabilityLevel;
use crate::error::StorageError;
use crate::log::inherited::rewrite_inherited;
use crate::log::state::{LogState, PARTITION_METADATA, SegmentSync};
use crate::marks::LogMark;
use crate::segment::{Segment, manifest};
use crate::space::Purpose;

/// Holds the lock `sync`, so the end that it has captured stays in the log until it is durable.
pub(super) struct LogSync<'a> {
    log: &'a LogState,
    state: MutexGuard<'a, SegmentSync>,
}

impl<'a> LogSync<'a> {
    /// Waits for a running sync or truncation.
    pub(super) fn begin(log: &'a LogState) -> Self {
        Self { log, state: log.durability.lock() }
    }

    fn try_begin(log: &'a LogState) -> Option<Self> {
        Some(Self { log, state: log.durability.try_lock()? })
    }

    /// Syncs all that was appended so far.
    pub(super) fn run(mut self) -> Result<(), StorageError> {
        self.log.ensure_available()?;
        rewrite_inherited(self.log, &mut self.state)?;
        let environment = &self.log.environment;
        let from = self.log.recovery_point();
        let (target, mark, segments) = {
            let tail = self.log.tail.lock();
            (self.log.log_end(), tail.mark, self.log.segments.load_full())
        };
        // In the order of offsets, so that a power cut in between leaves no hole.
        for segment in segments.iter().skip(LogState::segment_index(&segments, from)) {
            if segment.base_offset < target {
                environment.write_buffer.write_segment(segment.file_id)?;
                let file = match segment.file(environment) {
                    // Removed by retention or with its log, so there is nothing to sync.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                    file => environment.check_io("open a segment to sync", file)?,
                };
                let sync = || environment.disk.sync_data(&file);
                environment.health.sync_segment("fdatasync", &file, sync)?;
                environment
                    .check_io("sync gap witnesses", segment.sync_gap_witnesses(environment))?;
            }
        }
        self.sync_names()?;
        self.log.marks.raise_durable(self.log, mark);
        if self.log.is_awaited() && self.log.durable_end() < target {
            environment.sync_marks()?;
        }
        if let Some(active) = segments.last() {
            self.note_synced(active, mark.position);
        }
        self.log.durability.raise_recovery_point(self.log, target);
        Ok(())
    }

    /// Makes the leader epochs and the log's directory entries durable.
    fn sync_names(&self) -> Result<(), StorageError> {
        let environment = &self.log.environment;
        self.write_changed_epochs(DurabilityLevel::PowerLoss)?;
        self.sync_identity()?;
        if self.log.durability.take_names_dirty() {
            // In a compacted log, nothing else shows that a sealed segment has lost its end.
            if self.log.segments.load().len() > 1 {
                self.sync_file(manifest::FILE_NAME)
                    .inspect_err(|_| self.log.durability.mark_names_dirty())?;
            }
            for path in [&*self.log.directory, environment.root.as_path()] {
                environment
                    .sync_directory(path)
                    .inspect_err(|_| self.log.durability.mark_names_dirty())?;
            }
        }
        Ok(())
    }

    /// Syncs the file with the log's topic id, once.
    fn sync_identity(&self) -> Result<(), StorageError> {
        if self.log.durability.is_identity_synced() {
            return Ok(());
        }
        self.sync_file(PARTITION_METADATA)?;
        self.log.durability.note_identity_synced();
        Ok(())
    }

    /// Syncs a small file of the log's directory, if it exists.
    fn sync_file(&self, name: &str) -> Result<(), StorageError> {
        let environment = &self.log.environment;
        match environment.disk.open(&self.log.directory.join(name), OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            opened => {
                let file = environment.check_io("open a file to sync", opened)?;
                let synced = environment.disk.sync_data(&file);
                synced.map_err(|error| environment.health.take_offline("fdatasync", &error))
            }
        }
    }

    /// Writes the leader epochs if they are not in their file yet.
    fn write_changed_epochs(&self, survives: DurabilityLevel) -> Result<(), StorageError> {
        if !std::mem::take(&mut self.log.tail.lock().epochs_changed) {
            return Ok(());
        }
        let environment = &self.log.environment;
        let purpose =
            if self.log.topic_id.is_reserved() { Purpose::Metadata } else { Purpose::Deletion };
        let written = environment.space.write_for(purpose, 0, || {
            environment.check_io("write leader epochs", self.log.write_epochs(survives))
        });
        if written.is_err() {
            self.log.tail.lock().epochs_changed = true;
        }
        written
    }

    /// Notes that a sync has covered the log up to a size of `segment`.
    fn note_synced(&self, segment: &Segment, size: u64) {
        // The metadata log does not use the journal.
        if !self.log.topic_id.is_reserved() {
            self.log.durability.note_synced(segment, size, || self.log.key());
        }
    }
}

/// A log's part in a sync of the whole file system. Its other syncs and truncations wait for it.
pub(crate) struct FileSystemSync<'a> {
    sync: LogSync<'a>,
    end: Offset,
    mark: LogMark,
    active: Arc<Segment>,
}

impl<'a> FileSystemSync<'a> {
    /// Writes again what the previous process left unsynced, unless a sync of this log is running.
    pub(crate) fn prepare(log: &LogState) -> Result<(), StorageError> {
        let sync = log.durability.try_lock().filter(|sync| sync.inherited.is_some());
        let Some(mut sync) = sync else { return Ok(()) };
        let rewritten = log.ensure_available().and_then(|()| rewrite_inherited(log, &mut sync));
        rewritten.or_else(|error| if log.is_deleted() { Ok(()) } else { Err(error) })
    }

    /// Returns `None` if the log is being synced or truncated, or is not prepared.
    pub(crate) fn begin(log: &'a LogState) -> Result<Option<Self>, StorageError> {
        let sync =
            LogSync::try_begin(log).filter(|it| it.state.inherited.is_none() && !log.is_deleted());
        let Some(sync) = sync else { return Ok(None) };
        // Before the epochs and names, so that those of all that it covers are included.
        let (end, mark, active) = {
            let tail = log.tail.lock();
            (log.log_end(), tail.mark, log.active())
        };
        sync.write_changed_epochs(DurabilityLevel::ProcessCrash)?;
        log.durability.take_names_dirty();
        Ok(Some(Self { sync, end, mark, active }))
    }

    /// Call it once the file system is synced, and sync the marks afterwards.
    pub(crate) fn raise_durable_mark(&self) {
        let log = self.sync.log;
        log.marks.raise_durable(log, self.mark);
    }

    pub(crate) fn end(self, has_succeeded: bool) {
        let log = self.sync.log;
        if has_succeeded {
            log.durability.note_identity_synced();
            self.sync.note_synced(&self.active, self.mark.position);
            log.durability.raise_recovery_point(log, self.end);
        } else {
            log.durability.mark_names_dirty();
            log.tail.lock().epochs_changed = true;
        }
    }
}
