//! A segment: a `.log` file with its indexes, and lookups in it.
//!
//! A segment tracks how many of its bytes are published (`size`). While it is being written, the
//! file may be longer and padded with zeros. Readers access the bytes through a map that is created
//! on demand and dropped when idle; a view keeps its map alive.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use arc_swap::{ArcSwap, ArcSwapOption};
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::batch::Batch;
use parking_lot::Mutex;

use crate::disk::OpenMode;
use crate::disk::descriptors::FileId;
use crate::disk::map::SegmentMap;
use crate::environment::{DirectoryEnvironment, LogNumber};
use crate::error::{ReadError, StorageError};
use crate::health;
use crate::index::{
    IndexVerification, OffsetEntry, OffsetIndex, TimeEntry, TimeIndex, TransactionIndex,
};
use crate::segment::gap_state::GapFile;
use crate::segment::integrity::SegmentIntegrity;
use crate::segment::recent_ends::RecentEnds;
use crate::segment::verified::VerifiedRanges;
use crate::use_time::UseTime;

pub(crate) mod batch_check;
pub(crate) mod batch_walk;
mod checks;
mod faults;
pub(crate) mod file_scan;
mod gap_file;
mod gap_state;
pub(crate) mod gap_witness;
pub(crate) mod holes;
pub(crate) mod integrity;
mod loading;
pub(crate) mod manifest;
mod recent_ends;
pub(crate) mod replacement;
mod verified;

/// The kinds of files that belong to a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SegmentFileKind {
    Log,
    OffsetIndex,
    TimeIndex,
    TransactionIndex,
    Snapshot,
    /// The full producer state, in Milena's own format.
    Producers,
    /// The checksum of the transaction index, in our own format.
    TransactionCheck,
    /// The base offsets of the batches beside gaps, in our own format.
    Gaps,
}

impl SegmentFileKind {
    pub(crate) const ALL: [Self; 8] = [
        Self::Log,
        Self::OffsetIndex,
        Self::TimeIndex,
        Self::TransactionIndex,
        Self::Snapshot,
        Self::Producers,
        Self::TransactionCheck,
        Self::Gaps,
    ];

    pub(crate) fn extension(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::OffsetIndex => "index",
            Self::TimeIndex => "timeindex",
            Self::TransactionIndex => "txnindex",
            Self::Snapshot => "snapshot",
            Self::Producers => "producers",
            Self::TransactionCheck => "txncheck",
            Self::Gaps => "gaps",
        }
    }

    pub(crate) fn parse(name: &str) -> Option<(Offset, Self)> {
        let (stem, extension) = name.split_once('.')?;
        let kind = Self::ALL.into_iter().find(|kind| kind.extension() == extension)?;
        let is_number = stem.len() == 20 && stem.bytes().all(|byte| byte.is_ascii_digit());
        Some((Offset(is_number.then(|| stem.parse().ok())??), kind))
    }

    pub(crate) fn path(self, directory: &Path, offset: Offset) -> PathBuf {
        directory.join(format!("{:020}.{}", offset.0, self.extension()))
    }
}

/// The record with a segment's largest timestamp, as closely as the indexes know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimestampOffset {
    pub(crate) timestamp: Timestamp,
    /// Last offset of the batch that holds it.
    pub(crate) offset: Offset,
}

impl TimestampOffset {
    pub(crate) const NONE: Self = Self { timestamp: Timestamp::NONE, offset: Offset::NONE };

    pub(crate) fn observe(&mut self, timestamp: Timestamp, last_offset: Offset) {
        if timestamp > self.timestamp {
            *self = Self { timestamp, offset: last_offset };
        }
    }
}

#[derive(Debug)]
#[repr(C)]
pub(crate) struct Segment {
    pub(crate) base_offset: Offset,
    size: AtomicU64,
    /// Bytes from here on were checked a moment ago, when this process appended them.
    checked_from: AtomicU64,
    used_at: UseTime,
    /// Rolled: nothing is appended any more.
    pub(crate) sealed: AtomicBool,
    /// Whether an empty batch was seen in it. This process has appended, recovered or verified
    /// every byte that a reader gets, so none is missed.
    has_empty_batches: AtomicBool,
    recent_ends: RecentEnds,
    pub(crate) integrity: SegmentIntegrity,
    pub(crate) gaps: GapFile,
    // Most appends, and reads of recent batches, use only the fields above.
    pub(crate) directory: Arc<Path>,
    pub(crate) log: LogNumber,
    pub(crate) file_id: FileId,
    /// Bytes before that whose checksums were verified since they came from the disk.
    verified: Mutex<VerifiedRanges>,
    map: ArcSwapOption<SegmentMap>,
    /// Every map that readers may have views of, including replaced ones.
    maps: Arc<Mutex<Vec<Weak<SegmentMap>>>>,
    /// Pages below this position may be queued in sockets: see [`crate::FileView`].
    pub(crate) sent_end: Arc<AtomicU64>,
    pub(crate) offset_index: ArcSwap<OffsetIndex>,
    pub(crate) time_index: Mutex<TimeIndex>,
    pub(crate) transactions: Mutex<Option<TransactionIndex>>,
    pub(crate) verification: IndexVerification,
    /// The earliest delete horizon of a batch of records in it, once compaction has read it.
    pub(crate) earliest_delete_horizon: OnceLock<Timestamp>,
    /// `None` until it is needed and the time index is read.
    pub(crate) largest: Mutex<Option<TimestampOffset>>,
    /// Sealed, trimmed, indexes written.
    pub(crate) finished: AtomicBool,
    /// Compaction has replaced it by another segment, whose files may have the same names.
    replaced: AtomicBool,
    /// Its file is about to be removed, and an open descriptor would keep its space.
    is_closed: AtomicBool,
    /// A write failed for lack of space, or faulted.
    has_failed_write: AtomicBool,
    /// Part of that write may still be in the file.
    has_partial_batch: AtomicBool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchPosition {
    pub(crate) position: usize,
    pub(crate) bytes: usize,
    pub(crate) base_offset: Offset,
}

impl Segment {
    /// A segment whose file exists.
    pub(crate) fn new(
        environment: &DirectoryEnvironment,
        log: LogNumber,
        directory: Arc<Path>,
        base_offset: Offset,
        size: u64,
    ) -> Self {
        Self {
            base_offset,
            directory,
            log,
            file_id: environment.descriptors.next_id(),
            size: AtomicU64::new(size),
            recent_ends: RecentEnds::default(),
            checked_from: AtomicU64::new(size),
            verified: Mutex::default(),
            integrity: SegmentIntegrity::default(),
            gaps: GapFile::default(),
            map: ArcSwapOption::empty(),
            maps: Arc::default(),
            sent_end: Arc::default(),
            used_at: UseTime::new(environment.seconds()),
            offset_index: ArcSwap::default(),
            time_index: Mutex::default(),
            transactions: Mutex::new(None),
            verification: IndexVerification::new(size),
            earliest_delete_horizon: OnceLock::new(),
            largest: Mutex::new(None),
            sealed: AtomicBool::new(false),
            finished: AtomicBool::new(false),
            replaced: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
            has_empty_batches: AtomicBool::new(false),
            has_failed_write: AtomicBool::new(false),
            has_partial_batch: AtomicBool::new(false),
        }
    }

    /// Records a batch's record count, before a reader can see the batch.
    pub(crate) fn observe(&self, record_count: i32) {
        if record_count == 0 {
            self.has_empty_batches.store(true, Ordering::Release);
        }
    }

    /// Whether there may be batches without records in it.
    pub(crate) fn has_empty_batches(&self) -> bool {
        self.has_empty_batches.load(Ordering::Acquire)
    }

    /// Marks the segment as replaced. Call it before the new segment takes over its file names.
    /// Readers keep the maps that they have.
    pub(crate) fn set_replaced(&self) {
        self.replaced.store(true, Ordering::SeqCst);
    }

    pub(crate) fn is_replaced(&self) -> bool {
        self.replaced.load(Ordering::SeqCst)
    }

    pub(crate) fn path(&self, kind: SegmentFileKind) -> PathBuf {
        kind.path(&self.directory, self.base_offset)
    }

    /// Returns the number of published bytes.
    pub(crate) fn size(&self) -> u64 {
        self.size.load(Ordering::Acquire)
    }

    pub(crate) fn set_size(&self, size: u64) {
        self.size.store(size, Ordering::Release);
    }

    /// Publishes an appended batch, which ends before `end_offset` and at byte `size`.
    pub(crate) fn publish_batch(&self, end_offset: Offset, size: u64) {
        // An empty segment accepts any offset, and a saturated one would match the batch's start.
        let relative_end = self.relative(end_offset);
        if let Ok(position) = u32::try_from(size)
            && relative_end < u32::MAX
        {
            self.recent_ends.push(relative_end, position);
        }
        self.set_size(size);
    }

    /// Returns the position of the records from `offset` on, if it is known without a search: a
    /// recent batch ends there, and what follows was appended a moment ago.
    #[inline]
    fn fresh_position(&self, offset: Offset, limit: usize) -> Option<usize> {
        let position = self.recent_ends.position_of(self.relative(offset))?;
        (position <= limit && self.is_trusted(position)).then_some(position)
    }

    /// Returns the bytes between two recent batch boundaries, if they are in memory and any reader
    /// may have them unchecked.
    pub(crate) fn fresh_range(
        &self,
        map: &SegmentMap,
        offsets: Range<Offset>,
    ) -> Option<Range<usize>> {
        self.used_at.note_use();
        let end = self.recent_ends.position_of(self.relative(offsets.end))?;
        let start = self.fresh_position(offsets.start, end)?;
        let is_plain = !self.has_empty_batches() && !self.integrity.was_damaged();
        (is_plain && self.is_hot(map, start)).then_some(start..end)
    }

    /// The offset relative to the base, saturated: an index key.
    pub(crate) fn relative(&self, offset: Offset) -> u32 {
        u32::try_from(offset.0.saturating_sub(self.base_offset.0).max(0)).unwrap_or(u32::MAX)
    }

    /// Notes that recovery checked the bytes from a position on.
    pub(crate) fn set_checked_from(&self, position: u64) {
        self.checked_from.store(position, Ordering::Release);
    }

    /// Returns the log file, opening it if necessary.
    pub(crate) fn file(&self, environment: &DirectoryEnvironment) -> io::Result<Arc<File>> {
        let descriptors = &environment.descriptors;
        if let Some(file) = descriptors.get(self.file_id) {
            return Ok(file);
        }
        let path = self.path(SegmentFileKind::Log);
        let file = descriptors.get_or_open(&*environment.disk, self.file_id, &path);
        if self.is_closed.load(Ordering::SeqCst) {
            descriptors.close(self.file_id);
        }
        file
    }

    /// Closes the log file before it is removed. A sync or a read that is still running may open it
    /// again, but only until it ends.
    pub(crate) fn close(&self, environment: &DirectoryEnvironment) {
        self.is_closed.store(true, Ordering::SeqCst);
        environment.descriptors.close(self.file_id);
    }

    /// Makes the writer's map the readers' map too.
    pub(crate) fn attach_map(&self, map: &Arc<SegmentMap>) {
        self.note_map(map);
        self.map.store(Some(Arc::clone(map)));
    }

    /// Returns the map if there is one, without creating it.
    pub(crate) fn current_map(&self) -> Option<Arc<SegmentMap>> {
        self.map.load_full()
    }

    fn note_map(&self, map: &Arc<SegmentMap>) {
        let mut maps = self.maps.lock();
        maps.retain(|known| known.strong_count() > 0);
        maps.push(Arc::downgrade(map));
    }

    /// Whether a reader has a view of its bytes.
    pub(crate) fn has_readers(&self) -> bool {
        let own = self.map.load_full();
        let maps: Vec<_> = self.maps.lock().iter().filter_map(Weak::upgrade).collect();
        maps.iter().any(|map| {
            let is_own = own.as_ref().is_some_and(|own| Arc::ptr_eq(own, map));
            // The segment holds one reference to its map, and this method holds two.
            Arc::strong_count(map) > if is_own { 3 } else { 1 }
        })
    }

    /// The maps that readers still have views of. The caller holds the last reference to the
    /// segment.
    pub(crate) fn into_maps(self) -> Vec<Arc<SegmentMap>> {
        let Self { map, maps, .. } = self;
        drop(map);
        let maps = maps.lock();
        maps.iter().filter_map(Weak::upgrade).collect()
    }

    /// Returns the same segment with a new file id, because a reader may have opened a
    /// since-replaced file under the old id.
    pub(crate) fn reopened(&self, environment: &DirectoryEnvironment) -> Self {
        let directory = Arc::clone(&self.directory);
        let segment = Self {
            // Views of the old segment are views of the same file.
            maps: Arc::clone(&self.maps),
            sent_end: Arc::clone(&self.sent_end),
            gaps: self.gaps.reopened(),
            ..Self::new(environment, self.log, directory, self.base_offset, self.size())
        };
        segment.offset_index.store(self.offset_index.load_full());
        *segment.time_index.lock() = std::mem::take(&mut *self.time_index.lock());
        segment
    }

    /// When the log file was last written, by the file system's clock.
    pub(crate) fn modified_at(&self) -> Option<Timestamp> {
        let modified = std::fs::metadata(self.path(SegmentFileKind::Log)).ok()?.modified().ok()?;
        let since = modified.duration_since(std::time::UNIX_EPOCH).ok()?;
        Some(Timestamp(i64::try_from(since.as_millis()).ok()?))
    }

    /// Drops the maps unless they were used within `idle_seconds`. Returns whether none is left.
    pub(crate) fn unmap_idle(&self, now: u32, idle_seconds: u32) -> bool {
        if self.map.load().is_none() {
            return true;
        }
        // A new map would not show the chunks that the write buffer keeps for a paused reader.
        let is_idle = now.saturating_sub(self.used_at.last(|| now)) >= idle_seconds
            && (idle_seconds == 0 || !self.is_buffered());
        if is_idle {
            self.map.store(None);
            self.verified.lock().suspend(now);
            self.offset_index.load().unmap();
            self.gaps.unload();
        }
        is_idle
    }

    /// The map, or `None` when nothing is published. It is intact now; a caller checks that again
    /// after reading, with [`Self::ensure_intact`] or [`crate::disk::map::retry_on_fault`].
    pub(crate) fn map(
        &self,
        environment: &DirectoryEnvironment,
    ) -> Result<Option<Arc<SegmentMap>>, StorageError> {
        self.used_at.note_use_at(environment.seconds());
        let size = usize::try_from(self.size()).unwrap_or(usize::MAX);
        if let Some(map) = self.map.load_full() {
            self.forget_evicted_end(&map);
            if map.matches_size(size) && map.is_intact() {
                return Ok(Some(map));
            }
            self.discard_map(environment, &map)?;
        }
        environment.health.ensure_log_online(self.log.0)?;
        if size == 0 {
            return Ok(None);
        }
        environment.write_buffer.write_segment(self.file_id)?;
        let opened = environment.disk.open(&self.path(SegmentFileKind::Log), OpenMode::Read);
        let mapped = opened.and_then(|file| {
            let map = SegmentMap::read_only(&file, size)?;
            map.probe_page_cache(&file);
            // In this order, because watching reloads the last page.
            self.resume_verified(&map, environment.seconds());
            map.watch_for_truncation(&file);
            Ok(map)
        });
        if self.is_replaced() {
            // The file that was mapped may belong to the new segment.
            return Err(StorageError::Deleted);
        }
        let map = match mapped {
            // The file was removed since the caller found the segment, by retention, by compaction
            // or with its log. A shorter file may have its name by now: that of a truncated log, or
            // of a new log of the same name.
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof
                ) =>
            {
                return Err(StorageError::Deleted);
            }
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                let (path, cause) = (self.path(SegmentFileKind::Log), error.to_string());
                return Err(environment.health.take_log_offline(
                    self.log.0,
                    path,
                    "map a segment",
                    cause,
                ));
            }
            map => environment.check_io("map a segment", map)?,
        };
        self.note_map(&map);
        self.checked_from.fetch_max(size as u64, Ordering::AcqRel);
        // The writer may have attached its own map since; that one reaches further.
        let previous = self.map.compare_and_swap(&None::<Arc<SegmentMap>>, Some(Arc::clone(&map)));
        environment.maintenance.mark_mapped(self.log);
        let previous = (*previous).clone();
        Ok(Some(previous.filter(|it| it.matches_size(size) && it.is_intact()).unwrap_or(map)))
    }

    /// Returns the published length of a map, capped at this segment's size.
    pub(crate) fn limit(&self, map: &SegmentMap) -> usize {
        map.published().min(usize::try_from(self.size()).unwrap_or(usize::MAX))
    }

    pub(crate) fn corrupt(&self, position: usize) -> ReadError {
        ReadError::Corrupt { segment: self.base_offset, position: position as u64 }
    }

    /// The batch at a position; `None` at the end.
    pub(crate) fn batch_at<'m>(
        &self,
        map: &'m SegmentMap,
        position: usize,
        limit: usize,
    ) -> Result<Option<Batch<'m>>, ReadError> {
        if position >= limit {
            return Ok(None);
        }
        let bytes = map.bytes(position..limit).ok_or_else(|| self.corrupt(position))?;
        match Batch::parse(bytes) {
            Ok((batch, _)) => Ok(Some(batch)),
            Err(_) => Err(self.corrupt(position)),
        }
    }

    /// Where a search for `offset` may start: at or before the batch that holds it.
    fn start_of_search(
        &self,
        environment: &DirectoryEnvironment,
        map: &SegmentMap,
        limit: usize,
        offset: Offset,
    ) -> usize {
        if let Some(position) = self.fresh_position(offset, limit) {
            return position;
        }
        let index = self.offset_index.load();
        let path = || self.path(SegmentFileKind::OffsetIndex);
        let entry = index.floor(&path, &*environment.disk, self.relative(offset));
        // The index may be that of the segment that replaced this one.
        let position = if self.is_replaced() { 0 } else { entry.position as usize };
        // The index is not trusted: what it points at must be a batch at or before the offset.
        let is_batch = |batch: &Batch<'_>| {
            let named = self.base_offset.plus(i64::from(entry.relative_offset));
            position == 0 || batch.last_offset() == named || batch.verify_crc().is_ok()
        };
        let position = match self.batch_at(map, position, limit) {
            Ok(Some(batch)) if batch.base_offset() <= offset && is_batch(&batch) => position,
            _ => 0,
        };
        position.max(self.integrity.position_after_damage(offset, limit))
    }

    /// Finds the first batch whose last offset is at or after `offset`.
    pub(crate) fn locate(
        &self,
        environment: &DirectoryEnvironment,
        map: &SegmentMap,
        offset: Offset,
    ) -> Result<Option<BatchPosition>, ReadError> {
        self.first_batch(environment, map, offset, |_, batch| batch.last_offset() >= offset)
    }

    /// The offset after the last batch; the base offset if there is none. Blocks.
    pub(crate) fn end_of_batches(
        &self,
        environment: &DirectoryEnvironment,
    ) -> Result<Offset, ReadError> {
        let mut end = self.base_offset;
        if let Some(map) = self.map(environment)? {
            self.first_batch(environment, &map, Offset(i64::MAX), |_, batch| {
                end = batch.next_offset();
                false
            })?;
        }
        Ok(end)
    }

    /// Returns the position of the first batch that starts at or after `offset`, or the end.
    pub(crate) fn position_of_end(
        &self,
        environment: &DirectoryEnvironment,
        map: &SegmentMap,
        offset: Offset,
    ) -> Result<usize, ReadError> {
        let limit = self.limit(map);
        let found =
            self.first_batch(environment, map, offset, |_, batch| batch.base_offset() >= offset)?;
        Ok(found.map_or(limit, |located| located.position))
    }

    /// Whether the newest bytes are in the write buffer.
    pub(crate) fn is_buffered(&self) -> bool {
        self.map.load().as_ref().is_some_and(|map| map.residency.buffered_from().is_some())
    }

    /// Whether any of the newest `bytes` are in the write buffer, or went through it to the disk.
    pub(crate) fn has_bypassed_cache(&self, bytes: u64) -> bool {
        let uncached_end = self.map.load().as_ref().map_or(0, |map| map.residency.uncached_end());
        self.is_buffered() || uncached_end as u64 > self.size().saturating_sub(bytes)
    }

    /// Finds the first batch that satisfies the predicate, among those that may hold `offset` or
    /// follow it.
    pub(crate) fn first_batch(
        &self,
        environment: &DirectoryEnvironment,
        map: &SegmentMap,
        offset: Offset,
        mut wanted: impl FnMut(BatchPosition, &Batch<'_>) -> bool,
    ) -> Result<Option<BatchPosition>, ReadError> {
        let limit = self.limit(map);
        let mut position = self.start_of_search(environment, map, limit, offset);
        while let Some(batch) = self.batch_at(map, position, limit)? {
            let (bytes, base_offset) = (batch.total_bytes(), batch.base_offset());
            let located = BatchPosition { position, bytes, base_offset };
            if wanted(located, &batch) {
                return Ok(Some(located));
            }
            position += bytes;
        }
        Ok(None)
    }

    /// Visits the batches from a position on, until the visitor stops.
    pub(crate) fn visit(
        &self,
        map: &SegmentMap,
        range: Range<usize>,
        mut visitor: impl FnMut(usize, &Batch<'_>) -> bool,
    ) -> Result<(), ReadError> {
        let mut position = range.start;
        let limit = range.end.min(self.limit(map));
        while let Some(batch) = self.batch_at(map, position, limit)? {
            if !visitor(position, &batch) {
                break;
            }
            position += batch.total_bytes();
        }
        Ok(())
    }

    /// Adds index entries for a batch that was appended at `position`. Returns
    /// [`Self::next_index_bytes`].
    pub(crate) fn index(
        &self,
        last_offset: Offset,
        position: usize,
        largest: TimestampOffset,
    ) -> usize {
        let (offsets, mut times) = (self.offset_index.load(), self.time_index.lock());
        if let Ok(position) = u32::try_from(position) {
            offsets.push(OffsetEntry { relative_offset: self.relative(last_offset), position });
            self.push_time(&mut times, largest);
        }
        next_index_bytes(&offsets, &times)
    }

    /// Returns the size of the larger index with one more entry.
    pub(crate) fn next_index_bytes(&self) -> usize {
        next_index_bytes(&self.offset_index.load(), &self.time_index.lock())
    }

    /// Adds a time index entry for the largest timestamp so far.
    pub(crate) fn note_time(&self, largest: TimestampOffset) {
        self.push_time(&mut self.time_index.lock(), largest);
    }

    fn push_time(
        &self,
        times: &mut TimeIndex,
        TimestampOffset { timestamp, offset }: TimestampOffset,
    ) {
        if offset.0 >= 0 {
            times.push(TimeEntry { timestamp, relative_offset: self.relative(offset) });
        }
    }

    /// Writes index entries that are only in memory. One thread at a time.
    pub(crate) fn persist_indexes(&self, environment: &DirectoryEnvironment) -> io::Result<()> {
        self.sync_gap_witnesses(environment)?;
        let disk = &*environment.disk;
        let index = self.offset_index.load_full();
        if index.is_dirty() {
            index.persist(
                disk,
                &open_or_create(environment, &self.path(SegmentFileKind::OffsetIndex))?,
            )?;
        }
        // Entries are marked as written only after the write succeeds, so on a full disk they stay
        // in memory.
        let (start, entries) = self.time_index.lock().unwritten();
        if !entries.is_empty() {
            let file = open_or_create(environment, &self.path(SegmentFileKind::TimeIndex))?;
            TimeIndex::write(disk, &file, start, &entries)?;
            self.time_index.lock().written(entries.len());
        }
        let unwritten = match self.transactions.lock().as_ref() {
            Some(index) if index.is_dirty() => Some(index.unwritten()),
            _ => None,
        };
        if let Some((start, bytes)) = unwritten {
            let file = open_or_create(environment, &self.path(SegmentFileKind::TransactionIndex))?;
            disk.write_at(&file, &bytes, start)?;
            if let Some(index) = self.transactions.lock().as_mut() {
                index.written(start + bytes.len() as u64);
            }
        }
        Ok(())
    }

    /// Makes the index files of a sealed segment durable. The offset and time indexes are created
    /// even if empty, because Kafka's tools open them together.
    pub(crate) fn sync_indexes(&self, environment: &DirectoryEnvironment) -> io::Result<()> {
        for kind in [SegmentFileKind::OffsetIndex, SegmentFileKind::TimeIndex] {
            let file = open_or_create(environment, &self.path(kind))?;
            environment.disk.sync_data(&file).map_err(health::as_data_loss)?;
        }
        // Losing this file would silently expose aborted records, so its directory entry must be as
        // durable as its content.
        let path = self.path(SegmentFileKind::TransactionIndex);
        if path.exists() {
            let file = environment.disk.open(&path, OpenMode::Write)?;
            environment.disk.sync_data(&file).map_err(health::as_data_loss)?;
            environment.disk.sync_directory(&self.directory).map_err(health::as_data_loss)?;
        }
        Ok(())
    }

    /// Frees the in-memory index entries once all are written to the file.
    pub(crate) fn release_index_memory(&self) {
        let index = self.offset_index.load_full();
        if index.holds_memory() && !index.is_dirty() {
            self.offset_index.store(Arc::new(OffsetIndex::with_file(index.len())));
        }
    }

    /// Returns the largest timestamp, from memory or else from the batches after the last entries
    /// of the time index, which may be damaged or truncated.
    pub(crate) fn largest(
        &self,
        environment: &DirectoryEnvironment,
    ) -> Result<TimestampOffset, ReadError> {
        if let Some(largest) = *self.largest.lock() {
            return Ok(largest);
        }
        let mut found = TimestampOffset::NONE;
        if let Some(map) = self.map(environment)? {
            let (limit, latest) = (self.limit(&map), Timestamp(i64::MAX));
            let last_entries = self.last_time_entries().unwrap_or_default();
            let from = match TimeIndex::safe_floor(&last_entries, latest) {
                Some(relative) if !self.is_replaced() => {
                    let offset = self.base_offset.plus(i64::from(relative));
                    self.start_of_search(environment, &map, limit, offset)
                }
                _ => self.floor_of_time(environment, &map, latest),
            };
            let visited = self.visit(&map, from..limit, |_, batch| {
                found.observe(batch.max_timestamp(), batch.last_offset());
                true
            });
            self.ensure_intact(environment, &map)?;
            if let Err(error) = visited {
                // Here the batches are damaged, so the index is the better source.
                let last = TimeIndex::entry_of(&last_entries, 1).filter(|it| it.timestamp.0 > 0);
                let last = last.ok_or(error)?;
                found.observe(last.timestamp, self.base_offset.plus(last.relative_offset.into()));
            }
        }
        // Only the result for a sealed segment is final.
        if self.sealed.load(Ordering::Acquire) {
            *self.largest.lock() = Some(found);
        }
        Ok(found)
    }

    fn last_time_entries(&self) -> Option<[u8; 24]> {
        let file = File::open(self.path(SegmentFileKind::TimeIndex)).ok()?;
        let entries = TimeIndex::entries_in(file.metadata().ok()?.len());
        let mut bytes = [0; 24];
        file.read_exact_at(&mut bytes, entries.checked_sub(2)? as u64 * 12).ok()?;
        Some(bytes)
    }

    /// Returns the position at which to start searching for the first record at or after a
    /// timestamp.
    pub(crate) fn floor_of_time(
        &self,
        environment: &DirectoryEnvironment,
        map: &SegmentMap,
        timestamp: Timestamp,
    ) -> usize {
        let file = std::fs::read(self.path(SegmentFileKind::TimeIndex)).unwrap_or_default();
        let relative = self.time_index.lock().floor(&file, timestamp);
        let relative = if self.is_replaced() { 0 } else { relative };
        let offset = self.base_offset.plus(i64::from(relative));
        self.start_of_search(environment, map, self.limit(map), offset)
    }

    /// Calls `work` with the index of aborted transactions, loading it first if necessary.
    pub(crate) fn with_transactions<T>(&self, work: impl FnOnce(&mut TransactionIndex) -> T) -> T {
        let mut transactions = self.transactions.lock();
        let index = transactions.get_or_insert_with(|| {
            let bytes =
                std::fs::read(self.path(SegmentFileKind::TransactionIndex)).unwrap_or_default();
            TransactionIndex::decode(&bytes, Offset(i64::MAX))
        });
        work(index)
    }
}

fn next_index_bytes(offsets: &OffsetIndex, times: &TimeIndex) -> usize {
    (offsets.file_bytes() + 8).max(times.file_bytes() + 12)
}

fn open_or_create(environment: &DirectoryEnvironment, path: &Path) -> io::Result<File> {
    match environment.disk.open(path, OpenMode::Write) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            environment.disk.open(path, OpenMode::CreateNew)
        }
        opened => opened,
    }
}
