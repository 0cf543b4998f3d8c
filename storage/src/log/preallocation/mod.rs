//! Preallocation: space for the next seconds of records, and the file of the next segment.
//!
//! Allocating waits for the file's direct writes and for the file system's journal. So a thread of
//! the directory adds space for ten seconds of records (`log/growth_rate.rs`) while six are left,
//! and creates the file of the next segment. An append allocates only if it finds no space: the
//! first one, in a sudden burst, or on a nearly full disk. What was not used is given back when the
//! segment is sealed or the idle log is released. Nothing is taken ahead from the reserve.
//!
//! That thread and an append may allocate the same range, but not at once: each change of the
//! file's length waits for the lock `resizing` first.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use milena_protocol::ids::Offset;

use crate::config::LogConfig;
use crate::disk::map::views::PAGE_BYTES;
use crate::disk::map::{self, MapWriter};
use crate::disk::paths::with_suffix;
use crate::disk::{OpenMode, allocates_by_writing};
use crate::environment::{PageRequest, PopulateRequest};
use crate::error::StorageError;
use crate::log::append::WRITE_FROM_BYTES;
use crate::log::growth_rate::{AHEAD, GrowthPace, NextSegment, PreparedSegment};
use crate::log::map_size::map_bytes;
use crate::log::published::PublishedWriter;
use crate::log::state::{LogState, LogTail};
use crate::segment::{Segment, SegmentFileKind};
use crate::space::Purpose;

/// A file grows by a quarter of its size, within these bounds, unless the log needs more than that
/// in ten seconds.
const SMALLEST_CHUNK: usize = 64 << 10;
const LARGEST_CHUNK: usize = 8 << 20;
/// The file size from which allocation follows the log's growth rate.
const PACED_FROM_BYTES: usize = 256 << 10;
/// The growth per second up to which a log is slow, in bytes.
const SLOW_BYTES: usize = 64 << 10;
/// The seconds for which a slow log's pages are loaded ahead, up to twice [`SLOW_BYTES`].
const LOADED_SECONDS: usize = 64;
/// The logs' next steps share the free space divided by this.
const SHARE_OF_SPACE: u64 = 16;
/// The minimum segment size for which the next segment is created in advance.
const PREPARED_FROM_BYTES: usize = 16 << 20;
/// A buffered log rolls at most this much before its segment is full, and at most a third of it.
const EARLY_ROLL_BYTES: usize = 32 << 20;
/// The suffix of a segment's file that has no records and no offset yet.
const PREPARED_SUFFIX: &str = ".tmp";

impl LogState {
    /// Returns the size at which a segment is rolled: `segment.bytes`, or less on a small disk.
    #[inline]
    pub(crate) fn segment_limit(&self, config: &LogConfig) -> u32 {
        let limit = self.environment.space.segment_limit_bytes();
        config.segment_bytes.min(u32::try_from(limit).unwrap_or(u32::MAX))
    }

    /// Returns the size that the next batch must not make the active segment exceed. A roll renames
    /// a file, so a buffered log rolls some seconds early while the disk keeps up. The rest of the
    /// segment is for when it does not.
    #[inline]
    pub(crate) fn roll_bytes(&self, tail: &LogTail, config: &LogConfig) -> u64 {
        let limit = self.segment_limit(config) as usize;
        let is_early = matches!(tail.next, NextSegment::Prepared(_))
            && tail.buffering.has_chunk()
            && !self.environment.write_buffer.has_backlog();
        (if is_early { limit - EARLY_ROLL_BYTES.min(limit / 3) } else { limit }) as u64
    }

    /// Reports to the directory how large the log is, with `added_bytes` in its active segment.
    pub(crate) fn report_size(&self, added_bytes: u64) {
        let space = &self.environment.space;
        space.note_log_size(self.number.0, self.segments.size_bytes() + added_bytes);
        if self.config.load().cleanup.compact {
            space.note_compacted_segment(self.active().size() + added_bytes);
        }
    }

    /// Ensures that there is space for `bytes` more of optional metadata, in the active segment or
    /// the next one.
    pub(crate) fn ensure_capacity(
        &self,
        tail: &mut LogTail,
        bytes: usize,
    ) -> Result<(), StorageError> {
        let active = self.active();
        let position = active.size() as usize;
        if position + bytes <= self.segment_limit(&self.config.load()) as usize {
            return self.make_room(tail, &active, position, bytes, Purpose::OptionalMetadata);
        }
        // The bytes go into a segment that does not exist yet.
        self.environment.claim_space(Purpose::OptionalMetadata, (bytes + SMALLEST_CHUNK) as u64)
    }

    /// Ensures that `bytes` can be written at `position`.
    #[inline]
    pub(crate) fn make_room(
        &self,
        tail: &mut LogTail,
        segment: &Arc<Segment>,
        position: usize,
        bytes: usize,
        purpose: Purpose,
    ) -> Result<(), StorageError> {
        let (environment, end) = (&self.environment, position + bytes);
        if !tail.writer.as_ref().is_some_and(|it| end <= it.allocated() && it.is_intact()) {
            match self.try_allocate_for_write(tail, segment, position, bytes, purpose) {
                // The space of the next segment is of more use here.
                Err(StorageError::Full) if self.drop_prepared(tail) => {
                    self.try_allocate_for_write(tail, segment, position, bytes, purpose)?;
                }
                made => made?,
            }
        }
        let writer = tail.writer.as_mut().expect("an allocation attaches a writer");
        let capacity = (self.segment_limit(&tail.config) as usize).max(end);
        let allocated = writer.allocated();
        if allocated - end < tail.pace.low_bytes && allocated < capacity {
            tail.pace.low_bytes = 0;
            environment.maintenance.request_pages(PageRequest::Space(self.number));
        }
        let soon_filled = (tail.pace.ahead_bytes / AHEAD.as_secs() as usize).min(LARGEST_CHUNK);
        if bytes < WRITE_FROM_BYTES
            && !tail.pace.is_slow
            && writer.takes_mapped_writes()
            && let Some(range) = writer.take_unpopulated(end, SMALLEST_CHUNK, soon_filled)
        {
            let map = Arc::downgrade(writer.map());
            environment
                .maintenance
                .request_pages(PageRequest::Populate(PopulateRequest { map, range }));
        }
        self.look_ahead(tail, capacity, end);
        Ok(())
    }

    #[cold]
    fn try_allocate_for_write(
        &self,
        tail: &mut LogTail,
        segment: &Arc<Segment>,
        position: usize,
        bytes: usize,
        purpose: Purpose,
    ) -> Result<(), StorageError> {
        let (environment, config) = (&self.environment, self.config.load());
        let end = position + bytes;
        let capacity = (self.segment_limit(&config) as usize).max(end);
        self.extend_map(tail, segment, end);
        // A faulted mapping, or one that cannot grow, is left to its readers.
        if tail.writer.as_ref().is_some_and(|it| it.capacity() < end || !it.is_intact()) {
            tail.writer = None;
        }
        let writer = match &mut tail.writer {
            Some(writer) => writer,
            empty => {
                // The idle file may still be trimmed, or extended for the previous writer.
                self.tail.wait_for_resize();
                let mapped_bytes = map_bytes(&config, end);
                let writer = segment.open_writer(environment, &self.key(), mapped_bytes)?;
                // Read-ahead would fill the allocated space with zeros that most logs never use.
                let is_new = position < PAGE_BYTES && tail.pace.ahead_bytes <= SMALLEST_CHUNK;
                if is_new && bytes < WRITE_FROM_BYTES {
                    writer.map().set_slow(true);
                }
                tail.is_trimmed = false;
                environment.maintenance.mark_active(self.number);
                empty.insert(PublishedWriter::new(&self.published, segment, writer))
            }
        };
        let allocated = writer.allocated();
        if end > allocated {
            // A running allocation may fall back to writing zeros where this batch goes.
            self.tail.wait_for_resize();
            let free = environment.available_bytes(Purpose::Records)?;
            self.measure_growth(&mut tail.pace);
            let step = self.growth_step(allocated, &tail.pace, free);
            let wanted = (end + step).next_multiple_of(4096).min(capacity);
            self.extend_map(tail, segment, wanted);
            let writer = tail.writer.as_mut().expect("a larger map has a writer too");
            let grown = match (wanted - allocated.min(wanted)) as u64 <= free {
                true => self.allocate(writer, segment, wanted),
                false => Err(StorageError::Full),
            };
            match grown {
                Err(StorageError::Full) => {
                    let needed = end.next_multiple_of(4096).min(capacity);
                    environment.claim_space(purpose, (needed - allocated) as u64)?;
                    self.allocate(writer, segment, needed)?;
                }
                grown => grown?,
            }
            tail.pace.note_allocation(writer.allocated() - end);
            self.report_size((writer.allocated() - position) as u64);
        }
        Ok(())
    }

    /// Adapts the loading of pages to the `bytes` that the log has grown by in the last second. A
    /// slow log gets small folios, because each sync writes and protects the whole last one.
    pub(crate) fn note_growth(&self, bytes: usize) {
        // Under the lock, so that no append waits in a fault on the mapping that this changes.
        let Some(mut tail) = (bytes > 0).then(|| self.tail.try_lock()).flatten() else { return };
        let LogTail { writer: Some(writer), pace, .. } = &mut *tail else { return };
        let was_slow = std::mem::replace(&mut pace.is_slow, bytes <= SLOW_BYTES);
        // One write says nothing about the next, and a slow map may count twice for the kernel.
        if pace.is_slow && !was_slow {
            return;
        }
        let is_slow =
            pace.is_slow && pace.batch_bytes < WRITE_FROM_BYTES && writer.takes_mapped_writes();
        writer.map().set_slow(is_slow);
        let (end, most) =
            (writer.map().published(), bytes.saturating_mul(LOADED_SECONDS).min(2 * SLOW_BYTES));
        if is_slow && let Some(range) = writer.take_unpopulated(end, 4 * PAGE_BYTES, most) {
            let map = Arc::clone(writer.map());
            drop(tail);
            map.load_ahead(range);
        }
    }

    fn measure_growth(&self, pace: &mut GrowthPace) {
        let bytes = pace.measure(Instant::now()).max(pace.least_step_bytes());
        pace.claim = Some(self.environment.space.runways.claim(bytes));
    }

    /// Returns the bytes to add to a file that has `allocated`.
    fn growth_step(&self, allocated: usize, pace: &GrowthPace, free_bytes: u64) -> usize {
        let config = self.config.load();
        let chunk = share_of(free_bytes, (allocated / 4).clamp(SMALLEST_CHUNK, LARGEST_CHUNK));
        let ahead_bytes = if allocated < PACED_FROM_BYTES { 0 } else { pace.ahead_bytes };
        match config.preallocate {
            true => config.segment_bytes as usize,
            false => {
                chunk.max(self.fair_share(free_bytes, ahead_bytes.max(pace.least_step_bytes())))
            }
        }
    }

    fn fair_share(&self, free_bytes: u64, bytes: usize) -> usize {
        self.environment.space.runways.grant(bytes, share_of(free_bytes, usize::MAX))
    }

    /// Extends the active segment's file while appends continue, if that is still requested.
    /// Blocks. After a failure, the append that needs the space allocates it.
    pub(crate) fn allocate_ahead(&self) {
        let environment = &self.environment;
        let Ok(free) = environment.available_bytes(Purpose::Records) else { return };
        let mut tail = self.tail.lock();
        let is_wanted = tail.pace.low_bytes == 0 && !tail.is_parked && !allocates_by_writing();
        if !is_wanted || self.ensure_available().is_err() {
            return;
        }
        self.measure_growth(&mut tail.pace);
        // A burst need not wait for the next call of `note_growth`.
        let is_fast = tail.pace.ahead_bytes > SLOW_BYTES * AHEAD.as_secs() as usize;
        tail.pace.is_slow &= !is_fast;
        let Some(writer) = tail.writer.as_ref().filter(|it| it.is_intact()) else { return };
        if is_fast {
            writer.map().set_slow(false);
        }
        let start = writer.allocated();
        let step = self.growth_step(start, &tail.pace, free);
        let limit = self.segment_limit(&self.config.load()) as usize;
        let wanted = (start + step).next_multiple_of(4096).min(limit);
        self.extend_map(&mut tail, &self.active(), wanted);
        let Some(writer) = &tail.writer else { return };
        let (end, map) = (wanted.min(writer.capacity()), Arc::downgrade(writer.map()));
        if end <= start || (end - start) as u64 > free {
            return;
        }
        let Ok(file) = self.active().file(environment) else { return };
        let resizing = self.tail.begin_resize(tail);
        // Extending a file that another program has truncated would hide the loss.
        let allocate = || map::allocate(&*environment.disk, &file, start..end);
        let has_grown = file.metadata().is_ok_and(|it| it.len() >= start as u64)
            && environment.check_io("allocate", allocate()).is_ok();
        drop((resizing, file));
        let tail = &mut *self.tail.lock();
        if has_grown
            && !self.is_deleted()
            && let Some(writer) = &mut tail.writer
            && Arc::as_ptr(writer.map()) == map.as_ptr()
        {
            writer.note_allocated(end);
            tail.pace.note_allocation(step);
            self.report_size((writer.allocated() - writer.map().published()) as u64);
        }
    }

    fn allocate(
        &self,
        writer: &mut MapWriter,
        segment: &Segment,
        end: usize,
    ) -> Result<(), StorageError> {
        let environment = &self.environment;
        let file = environment.check_io("open a segment", segment.file(environment))?;
        segment.ensure_not_truncated(environment, &file)?;
        environment.check_io("allocate", writer.reserve(&*environment.disk, &file, end))
    }

    /// Requests the next segment if the active one will be full within ten seconds.
    fn look_ahead(&self, tail: &mut LogTail, capacity: usize, end: usize) {
        let ahead = tail.pace.ahead_bytes;
        if capacity - end < ahead
            && capacity >= PREPARED_FROM_BYTES
            && matches!(tail.next, NextSegment::Unprepared)
        {
            tail.next = NextSegment::Requested(ahead.min(capacity));
            self.environment.maintenance.request_pages(PageRequest::Segment(self.number));
        }
    }

    /// Creates the file of the next segment, if it was requested. A failure does not affect the
    /// log, because the file is then created on demand.
    pub(crate) fn prepare_segment(&self) {
        // No other thread moves the log or removes its files while this lock is held.
        let _alone = self.segments.lock();
        let (bytes, capacity) = {
            let tail = self.tail.lock();
            let NextSegment::Requested(bytes) = tail.next else { return };
            let whole = tail.config.segment_bytes as usize;
            let needed = if tail.buffering.has_chunk() { whole } else { bytes.min(whole) };
            (bytes, map_bytes(&tail.config, needed))
        };
        if self.ensure_available().is_err() {
            return;
        }
        let path = self.active().path(SegmentFileKind::Log);
        let path = with_suffix(&path, PREPARED_SUFFIX);
        let made = self.make_prepared(path, bytes, capacity);
        let mut tail = self.tail.lock();
        let is_wanted = matches!(tail.next, NextSegment::Requested(_));
        tail.next = made.map_or(NextSegment::Unprepared, NextSegment::Prepared);
        if !is_wanted {
            // The log has become idle in the meantime.
            self.drop_prepared(&mut tail);
        }
    }

    fn make_prepared(
        &self,
        path: PathBuf,
        bytes: usize,
        capacity: usize,
    ) -> Option<PreparedSegment> {
        let environment = &self.environment;
        let disk = &*environment.disk;
        let bytes = self.fair_share(environment.available_bytes(Purpose::Records).ok()?, bytes);
        let bytes = Some(bytes.min(capacity)).filter(|bytes| *bytes > 0)?;
        let file = disk.open(&path, OpenMode::Replace).ok()?;
        let map = || -> io::Result<MapWriter> {
            let mut writer = environment.open_writer(&file, capacity, 0)?;
            writer.reserve(disk, &file, bytes)?;
            Ok(writer)
        };
        let Ok(writer) = map() else {
            let _ = disk.remove_file(&path);
            return None;
        };
        Some(PreparedSegment { path, file: Arc::new(file), writer })
    }

    /// Gives the prepared file its offset, if there is one.
    pub(crate) fn take_prepared(
        &self,
        tail: &mut LogTail,
        base_offset: Offset,
    ) -> Result<Option<(Arc<Segment>, MapWriter)>, StorageError> {
        if !matches!(tail.next, NextSegment::Prepared(_)) {
            return Ok(None);
        }
        // The rename would replace a file that the log does not know.
        if SegmentFileKind::Log.path(&self.directory, base_offset).exists() {
            self.drop_prepared(tail);
            return Ok(None);
        }
        let NextSegment::Prepared(prepared) = std::mem::take(&mut tail.next) else {
            return Ok(None);
        };
        let environment = &self.environment;
        let directory = Arc::clone(&self.directory);
        let segment = Segment::new(environment, self.number, directory, base_offset, 0);
        let renamed = environment.disk.rename(&prepared.path, &segment.path(SegmentFileKind::Log));
        environment.check_io("create a segment", renamed)?;
        environment.descriptors.insert(segment.file_id, prepared.file);
        segment.attach_map(prepared.writer.map());
        self.durability.mark_names_dirty();
        self.measure_growth(&mut tail.pace);
        tail.pace.note_allocation(prepared.writer.allocated());
        Ok(Some((Arc::new(segment), prepared.writer)))
    }

    /// Removes the prepared file and returns whether there was one.
    pub(crate) fn drop_prepared(&self, tail: &mut LogTail) -> bool {
        self.remove_prepared(std::mem::take(&mut tail.next))
    }

    /// As [`Self::drop_prepared`], for a caller that holds `replacing` instead of `tail`.
    pub(crate) fn remove_prepared(&self, next: NextSegment) -> bool {
        match next {
            NextSegment::Prepared(prepared) => {
                // A leftover file is removed when the log is next opened.
                let _ = self.environment.disk.remove_file(&prepared.path);
                true
            }
            NextSegment::Unprepared | NextSegment::Requested(_) => false,
        }
    }
}

/// Caps `bytes` at the share of the free space that one log may preallocate.
fn share_of(free_bytes: u64, bytes: usize) -> usize {
    bytes.min(usize::try_from(free_bytes / SHARE_OF_SPACE).unwrap_or(usize::MAX))
}

#[cfg(test)]
mod tests;
