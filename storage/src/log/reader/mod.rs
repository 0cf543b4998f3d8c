//! Shared reads of a log by offset, timestamp or epoch, without the partition's lock.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use milena_protocol::record::Compression;
use milena_protocol::record::batch::{Batch, TimestampType};
use milena_protocol::record::run::{Batches, Tail};
use milena_protocol::record::schema_validation::SchemaValidation;

use crate::config::LogCompression;
use crate::disk::map::{self, SegmentMap};
use crate::environment::DirectoryEnvironment;
use crate::error::{AppendError, ReadError, StorageError};
use crate::index::AbortedTransaction;
use crate::index::leader_epochs::EpochEntry;
use crate::log::admission::{self, AdmittedBatch, AppendOrigin, ContentCheck};
use crate::log::current_location::LogPlace;
use crate::log::derived::aborted::AbortedSearch;
use crate::log::derived::lookup_indexes;
use crate::log::published::PublishedLog;
use crate::log::state::LogState;
use crate::segment::{BatchPosition, Segment, TimestampOffset};
use records::SearchOutcome;

mod recent;
pub(super) mod records;

/// The number of attempts of a read while segments are being removed.
const READ_ATTEMPTS: usize = 4;
/// The maximum number of batches without a consumer-visible record that a search skips.
const MAX_SKIPPED_BATCHES: usize = 64;

/// The current offsets of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogOffsets {
    /// First readable offset, in the remote tier if the log has one.
    pub log_start_offset: Offset,
    /// First offset on the disk. A [`LogReader`] reads nothing below it.
    pub local_start_offset: Offset,
    /// One past the last offset.
    pub log_end_offset: Offset,
    /// One past the last committed offset, as set by the caller.
    pub high_watermark: Offset,
    /// One past the last durable offset.
    pub flushed_offset: Offset,
}

#[derive(Clone, Copy, Debug)]
pub struct ReadLimit {
    /// No batch that starts at or after this offset is returned: the high watermark, the last
    /// stable offset or the log end.
    pub upper: Offset,
    /// The maximum number of bytes to return.
    pub max_bytes: usize,
    /// Return the first batch even if it alone is larger than `max_bytes` (KIP-74).
    pub at_least_one_batch: bool,
    /// Skip empty batches if others follow. Many consumers need this, because they advance only by
    /// the records they receive.
    pub skips_empty: bool,
    /// Also return [unconfirmed](crate::DamagedRange::unconfirmed) batches, for a repair.
    pub includes_unconfirmed: bool,
}

impl ReadLimit {
    /// Creates a limit for all batches below `upper`, up to `max_bytes` but at least one.
    pub fn new(upper: Offset, max_bytes: usize) -> Self {
        Self {
            upper,
            max_bytes,
            at_least_one_batch: true,
            skips_empty: false,
            includes_unconfirmed: false,
        }
    }

    /// As [`new`](Self::new), with unconfirmed batches.
    pub fn for_repair(upper: Offset, max_bytes: usize) -> Self {
        Self { includes_unconfirmed: true, ..Self::new(upper, max_bytes) }
    }
}

/// The result of a read: a view of the segment's map.
#[derive(Clone, Debug)]
pub struct ReadSlice {
    /// Consecutive batches. The last one may be truncated by `max_bytes`; the first never is.
    pub records: Bytes,
    /// The base offset of the first batch, which may be below the requested offset.
    pub first_offset: Offset,
}

impl ReadSlice {
    /// Call this after parsing or copying the records and before acting on the result: if their
    /// file fails or is truncated, they read as zeros.
    ///
    /// # Errors
    /// A retriable error if that has happened. The next read of the log finds the cause.
    pub fn ensure_intact(&self) -> Result<(), ReadError> {
        match map::views::is_intact(&self.records) {
            true => Ok(()),
            false => Err(map::interrupted_read().into()),
        }
    }

    fn empty(first_offset: Offset) -> Self {
        Self { records: Bytes::new(), first_offset }
    }

    fn aborted_search(&self, upper: Offset) -> AbortedSearch<'_> {
        // Only up to the end of these records: the rest of the log may have millions.
        let mut batches = Batches::new(&self.records);
        let end = batches.by_ref().map(|batch| batch.next_offset()).max();
        let end = end.filter(|_| matches!(batches.tail(), Tail::Clean | Tail::Partial));
        let upper = end.map_or(upper, |end| end.min(upper));
        AbortedSearch { from: self.first_offset, upper, records: Some(&self.records) }
    }
}

/// How a read handles data that is not in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BlockingMode {
    /// It does not read it.
    Never,
    /// It takes page faults.
    AtFaults,
    /// It loads the pages from disk before touching them.
    ForDisk,
}

/// A record found by time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundOffset {
    pub offset: Offset,
    /// The record's timestamp, whose source is `timestamp_kind`.
    pub timestamp: Timestamp,
    /// The leader epoch it was written in.
    pub leader_epoch: LeaderEpoch,
}

/// Shared, lock-free reading of one log, also after it has moved to another directory.
#[derive(Clone, Debug)]
pub struct LogReader {
    published: Arc<PublishedLog>,
    place: Arc<LogPlace>,
}

impl LogReader {
    pub(crate) fn new(place: Arc<LogPlace>) -> Self {
        let published = Arc::clone(&place.load().published);
        Self { published, place }
    }

    pub(crate) fn state(&self) -> Arc<LogState> {
        Arc::clone(&self.place.load())
    }

    /// Whether [`Self::admit`] converts batches of this codec to another one.
    pub fn recompresses(&self, codec: Compression) -> bool {
        let compression = self.published.current().config.load().compression;
        matches!(compression, LogCompression::Fixed(target, _) if target != codec)
    }

    /// Returns what the topic requires of the schemas of its records.
    pub fn schema_validation(&self) -> Option<Arc<SchemaValidation>> {
        self.published.current().config.load().schema_validation.clone()
    }

    /// Validates a client's batch for a leader append: size, checksum and every record. This is
    /// most of the work of an append and needs no lock, so it runs before the partition's lock is
    /// taken.
    pub fn admit<'a>(
        &self,
        batch: Batch<'a>,
        origin: AppendOrigin,
        now: Timestamp,
        check: Option<ContentCheck<'_>>,
    ) -> Result<AdmittedBatch<'a>, AppendError> {
        admission::admit(batch, &self.published.current().config.load(), origin, now, check)
    }

    #[inline]
    pub fn offsets(&self) -> LogOffsets {
        let state = self.published.current();
        let local_start_offset = state.log_start();
        LogOffsets {
            log_start_offset: state.remote.earliest(local_start_offset),
            local_start_offset,
            high_watermark: state.high_watermark(),
            flushed_offset: state.durable_end(),
            log_end_offset: state.log_end(),
        }
    }

    /// Returns the offset below which the remote tier is known to have this log's records, or
    /// `None` if the log is not tiered.
    pub fn uploaded_end(&self) -> Option<Offset> {
        let remote = &self.published.current().remote;
        remote.is_tiered().then(|| remote.uploaded_end())
    }

    /// Returns whether a tiered log lacks the stored start of both tiers. The remote tier may then
    /// have records below its log start offset that were never deleted.
    pub fn is_start_assumed(&self) -> bool {
        self.published.current().remote.assumes_start()
    }

    /// Returns whether this log is individually offline, because another program truncated one of
    /// its files.
    pub fn has_failed(&self) -> bool {
        self.place.load().has_failed()
    }

    /// Returns whether a segment waits for a repair, or for a scan because it is suspect.
    pub fn may_be_damaged(&self) -> bool {
        self.place.load().segments.load().iter().any(|it| it.integrity.is_doubted())
    }

    /// Returns whether its data directory is [full](crate::SpaceState::Full).
    #[inline]
    pub fn is_directory_full(&self) -> bool {
        self.published.current().environment.space.is_full()
    }

    /// Returns how long a producer should wait after appending `bytes`: zero, unless the disk has
    /// fallen behind. Waiting keeps the log from overflowing into the page cache. Call it once per
    /// append; `now` is only called if the disk is behind.
    pub fn pace(&self, bytes: usize, now: impl FnOnce() -> Instant) -> Duration {
        let buffer = &self.published.current().environment.write_buffer;
        let is_paced = buffer.is_paced() && self.state().active().is_buffered();
        if is_paced { buffer.take_turn(bytes, now()) } else { Duration::ZERO }
    }

    /// Returns the total size of the log's batches, in bytes.
    pub fn size_bytes(&self) -> u64 {
        self.place.load().size_bytes()
    }

    /// Reads batches from one segment, starting with the batch that contains `from`. Blocks on the
    /// disk if necessary.
    ///
    /// # Errors
    /// `OutOfRange` below the log's start or above its end; at the end the slice is empty.
    pub fn read(&self, from: Offset, limit: ReadLimit) -> Result<ReadSlice, ReadError> {
        if let Some(slice) = self.read_recent(from, limit, None) {
            return Ok(slice);
        }
        let slice = self.read_as(from, limit, BlockingMode::AtFaults)?;
        Ok(slice.unwrap_or_else(|| ReadSlice::empty(from)))
    }

    /// Like [`read`](Self::read), for a thread that must not block: returns `None` if the batches
    /// may not be in memory, or are not verified yet.
    pub fn read_in_memory(
        &self,
        from: Offset,
        limit: ReadLimit,
    ) -> Result<Option<ReadSlice>, ReadError> {
        self.read_without_blocking(from, limit, None)
    }

    /// Like [`read_in_memory`](Self::read_in_memory), for the many reads of one response: small
    /// results may be copies that share the allocation of `copies`, which starts empty.
    #[inline]
    pub fn read_in_memory_with(
        &self,
        from: Offset,
        limit: ReadLimit,
        copies: &mut BytesMut,
    ) -> Result<Option<ReadSlice>, ReadError> {
        self.read_without_blocking(from, limit, Some(copies))
    }

    fn read_without_blocking(
        &self,
        from: Offset,
        limit: ReadLimit,
        copies: Option<&mut BytesMut>,
    ) -> Result<Option<ReadSlice>, ReadError> {
        if let Some(slice) = self.read_recent(from, limit, copies) {
            return Ok(Some(slice));
        }
        if self.may_block(from, limit) && from >= self.published.current().log_start() {
            return Ok(None);
        }
        self.read_as(from, limit, BlockingMode::Never)
    }

    fn read_recent(
        &self,
        from: Offset,
        limit: ReadLimit,
        copies: Option<&mut BytesMut>,
    ) -> Option<ReadSlice> {
        let log = self.published.current();
        let records = recent::read(log, (from, limit.upper), limit.max_bytes, copies)?;
        Some(ReadSlice { records, first_offset: from })
    }

    /// Like [`read`](Self::read), but also loads the result into memory, so that touching it does
    /// not block on the disk.
    ///
    /// # Errors
    /// As [`read`](Self::read), and `Corrupt` if the disk cannot read the bytes.
    pub fn read_blocking(&self, from: Offset, limit: ReadLimit) -> Result<ReadSlice, ReadError> {
        let state = self.state();
        let segments = state.segments.load_full();
        if let Some(segment) = segments.get(LogState::segment_index(&segments, from)) {
            lookup_indexes::check(&state, segment);
        }
        let slice = self.read_as(from, limit, BlockingMode::ForDisk)?;
        Ok(slice.unwrap_or_else(|| ReadSlice::empty(from)))
    }

    fn read_as(
        &self,
        from: Offset,
        limit: ReadLimit,
        waits: BlockingMode,
    ) -> Result<Option<ReadSlice>, ReadError> {
        self.place.read(|state| read_state(state, from, limit, waits))
    }

    /// Returns whether reading at `from` may block, on the disk or on checksum verification. If so,
    /// use [`read_blocking`](Self::read_blocking) on a blocking thread. The newest data
    /// counts as being in memory.
    pub fn may_block(&self, from: Offset, limit: ReadLimit) -> bool {
        let state = self.place.load();
        if from >= limit.upper.min(state.log_end()) {
            return false;
        }
        let segments = state.segments.load();
        let Some(segment) = segments.get(LogState::segment_index(&segments, from)) else {
            return false;
        };
        segment.may_block(&state.environment, from, limit.max_bytes)
    }

    /// Returns the size of the batches between two offsets, for deciding whether a fetch has enough
    /// data to respond.
    pub fn bytes_between(&self, from: Offset, upper: Offset) -> u64 {
        let state = self.place.load();
        state.bytes_between(from, upper.min(state.log_end())).unwrap_or(0)
    }

    /// Finds the first record at or after a timestamp and before `upper`. May block.
    pub fn offset_for_timestamp(
        &self,
        timestamp: Timestamp,
        upper: Offset,
    ) -> Result<Option<FoundOffset>, ReadError> {
        self.place.read(|state| state.suspect_after(offset_for_timestamp(state, timestamp, upper)))
    }

    /// Finds the first consumer-visible record from `from` on and before `upper`, skipping control
    /// batches and those for which `is_hidden` is true. Below the log start, the search starts at
    /// the log's first record. Examines at most `MAX_SKIPPED_BATCHES`; at that limit it returns the
    /// offset after the last of them, with that batch's timestamp. May block.
    pub fn first_record_from(
        &self,
        from: Offset,
        upper: Offset,
        is_hidden: impl Fn(&Batch<'_>) -> bool,
    ) -> Result<Option<FoundOffset>, ReadError> {
        let limit = ReadLimit { skips_empty: true, ..ReadLimit::new(upper, 1) };
        let mut next = from;
        let mut passed_at = Timestamp::NONE;
        for _ in 0..MAX_SKIPPED_BATCHES {
            next = next.max(self.published.current().log_start());
            if next >= upper {
                return Ok(None);
            }
            let slice = self.read_blocking(next, limit)?;
            let Ok((batch, _)) = Batch::parse(&slice.records) else {
                return slice.ensure_intact().map(|()| None);
            };
            let is_visible = !batch.attributes().is_control() && !is_hidden(&batch);
            let found = is_visible.then(|| first_record_from(&batch, next)).flatten();
            (next, passed_at) = (batch.next_offset(), batch.max_timestamp());
            slice.ensure_intact()?;
            if let Some((offset, timestamp)) = found {
                return Ok(
                    (offset < upper).then(|| found_in(&self.place.load(), offset, timestamp))
                );
            }
        }
        Ok((next < upper).then(|| found_in(&self.place.load(), next, passed_at)))
    }

    /// Finds the first record with the log's largest timestamp (KIP-734). May block.
    pub fn max_timestamp_offset(&self) -> Result<Option<FoundOffset>, ReadError> {
        self.place.read(|state| state.suspect_after(max_timestamp_offset(state)))
    }

    /// Returns the offset at which a log whose last epoch is `epoch` must end to match this one
    /// (KIP-279), and the epoch that ends there:
    ///
    /// - the largest epoch of this log that is not above `epoch`, and its end;
    /// - if all epochs of this log are newer, `epoch` and the start of the first of them;
    /// - `None` if all are older, or if there are none.
    #[inline]
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        match self.published.current().end_of_latest(epoch) {
            Some(end) => Some((epoch, end)),
            None => self.search_epoch_end(epoch),
        }
    }

    fn search_epoch_end(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let state = self.place.load();
        let epochs = state.epochs.read();
        epochs.end_offset(epoch, state.log_end())
    }

    /// The newest leader epoch that wrote to the log.
    #[inline]
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.published.current().latest_epoch()
    }

    /// Returns all leader epochs still in the log.
    pub fn epochs(&self) -> Vec<EpochEntry> {
        let state = self.place.load();
        state.epochs.read().entries().to_vec()
    }

    /// The epoch in which an offset was written, −1 if unknown.
    pub fn epoch_at(&self, offset: Offset) -> LeaderEpoch {
        let state = self.place.load();
        state.epochs.read().epoch_at(offset)
    }

    /// Aborted transactions with records in `from..upper`. May block. If an index cannot be
    /// verified, its file is used as it is; use [`aborted_in`](Self::aborted_in) to serve records.
    pub fn aborted_transactions(&self, from: Offset, upper: Offset) -> Vec<AbortedTransaction> {
        let search = AbortedSearch { from, upper, records: None };
        let verified = self.place.read(|state| search.run(state));
        verified.unwrap_or_else(|_| search.run_unverified(&self.state()))
    }

    /// The aborted transactions with records in a slice that was read below `upper`, and possibly
    /// later ones. Blocks while a transaction index is verified or rebuilt.
    ///
    /// # Errors
    /// When an index has to be rebuilt and the batches for it cannot be read.
    pub fn aborted_in(
        &self,
        slice: &ReadSlice,
        upper: Offset,
    ) -> Result<Vec<AbortedTransaction>, ReadError> {
        self.place.read(|state| slice.aborted_search(upper).run(state))
    }

    /// Like [`aborted_in`](Self::aborted_in), for a thread that must not block: returns `None` if
    /// an index must be verified first.
    pub fn aborted_in_memory(
        &self,
        slice: &ReadSlice,
        upper: Offset,
    ) -> Option<Vec<AbortedTransaction>> {
        slice.aborted_search(upper).run_in_memory(&self.place.load())
    }
}

/// Implements [`LogReader::offset_for_timestamp`] on the log's current state.
fn offset_for_timestamp(
    state: &LogState,
    timestamp: Timestamp,
    upper: Offset,
) -> Result<Option<FoundOffset>, ReadError> {
    let environment = &state.environment;
    let start = state.log_start();
    let segments = state.segments.load_full();
    let first = LogState::segment_index(&segments, start);
    for (index, segment) in segments.iter().enumerate().skip(first) {
        let is_behind = segment.base_offset >= upper;
        let is_candidate = !is_behind && largest_of(state, segment)?.timestamp >= timestamp;
        // The record may be among those that are missing before this segment.
        if (is_behind || is_candidate || index + 1 == segments.len())
            && let Some(previous) = index.checked_sub(1).and_then(|index| segments.get(index))
        {
            state.check_end(previous, segment.base_offset)?;
        }
        if is_behind {
            break;
        }
        if !is_candidate {
            continue;
        }
        let Some(map) = segment.map(environment)? else { continue };
        lookup_indexes::check(state, segment);
        let mut found = None;
        let position = segment.floor_of_time(environment, &map, timestamp);
        let (mut from, mut last) = (None, position);
        segment.visit(&map, position..segment.limit(&map), |at, batch| {
            (from, last) = (from.or(Some(batch.base_offset())), at);
            if batch.max_timestamp() >= timestamp && batch.last_offset() >= start {
                found = first_record(batch, start, |at| at >= timestamp);
            }
            found.is_none()
        })?;
        // A damaged base offset must not move the check past the start of the search.
        let from = from.filter(|from| (segment.base_offset..state.log_end()).contains(from));
        let from = from.unwrap_or(segment.base_offset);
        check_through(state, (segment, &map), from, last)?;
        check_confirmed(segment, from)?;
        if let Some((offset, timestamp)) = found {
            return Ok((offset < upper).then(|| found_in(state, offset, timestamp)));
        }
    }
    Ok(None)
}

/// Implements [`LogReader::max_timestamp_offset`] on the log's current state.
fn max_timestamp_offset(state: &LogState) -> Result<Option<FoundOffset>, ReadError> {
    let environment = &state.environment;
    let start = state.log_start();
    let segments = state.segments.load_full();
    let mut largest: Option<(TimestampOffset, &Arc<Segment>)> = None;
    for segment in segments.iter() {
        let candidate = largest_of(state, segment)?;
        if candidate.offset.0 >= 0
            && largest.is_none_or(|(largest, _)| candidate.timestamp > largest.timestamp)
        {
            largest = Some((candidate, segment));
        }
    }
    let Some((largest, segment)) = largest else { return Ok(None) };
    let Some(map) = segment.map(environment)? else { return Ok(None) };
    let mut found = None;
    let Some(at) = segment.locate(environment, &map, largest.offset)? else { return Ok(None) };
    check_through(state, (segment, &map), largest.offset, at.position)?;
    check_confirmed(segment, largest.offset)?;
    segment.visit(&map, at.position..segment.limit(&map), |_, batch| {
        found = first_record(batch, start, |at| at == largest.timestamp);
        false
    })?;
    Ok(found.map(|(offset, timestamp)| found_in(state, offset, timestamp)))
}

/// Checks the batches from the one before `from` to the one at `position`.
fn check_through(
    state: &LogState,
    (segment, map): (&Segment, &SegmentMap),
    from: Offset,
    position: usize,
) -> Result<(), ReadError> {
    let rules = || state.batch_rules(segment);
    segment.checked_end(&state.environment, map, (from, position..position + 1), rules).map(drop)
}

/// Fails if a search for `from` would begin among unconfirmed batches.
fn check_confirmed(segment: &Segment, from: Offset) -> Result<(), ReadError> {
    segment.integrity.unconfirmed_position(from).map_or(Ok(()), |at| Err(segment.corrupt(at)))
}

fn largest_of(state: &LogState, segment: &Arc<Segment>) -> Result<TimestampOffset, ReadError> {
    if Arc::ptr_eq(segment, &state.active()) {
        return Ok(state.tail.lock().largest);
    }
    segment.largest(&state.environment)
}

fn found_in(state: &LogState, offset: Offset, timestamp: Timestamp) -> FoundOffset {
    let leader_epoch = state.epochs.read().epoch_at(offset);
    FoundOffset { offset, timestamp, leader_epoch }
}

fn read_state(
    state: &LogState,
    from: Offset,
    limit: ReadLimit,
    waits: BlockingMode,
) -> Result<Option<ReadSlice>, ReadError> {
    state.reads.note_read();
    for _ in 0..READ_ATTEMPTS {
        match read_now(state, from, limit, waits) {
            // Retention or compaction removed the segment after it was looked up. Wait for the new
            // segment list, because an empty response would make a consumer stop reading.
            Err(ReadError::Storage(StorageError::Deleted)) if !state.is_deleted() => {
                drop(state.replacing.lock());
            }
            // A truncation or a repair in progress can look like damage.
            Err(ReadError::Corrupt { .. }) if waits == BlockingMode::Never => return Ok(None),
            Err(ReadError::Corrupt { .. }) => break,
            slice => return slice,
        }
    }
    // Retry while neither can run: a file that is now missing or too short was changed by another
    // process.
    let _alone = state.replacing.lock();
    state.suspect_after(match read_now(state, from, limit, waits) {
        Err(ReadError::Storage(StorageError::Deleted)) if !state.is_deleted() => {
            let segments = state.segments.load();
            let mut read = segments.iter().skip(LogState::segment_index(&segments, from));
            let segment = read.find(|segment| segment.map(&state.environment).is_err());
            let segment = segment.map_or(from, |segment| segment.base_offset);
            Err(ReadError::Corrupt { segment, position: 0 })
        }
        slice => slice,
    })
}

fn read_now(
    state: &LogState,
    from: Offset,
    limit: ReadLimit,
    waits: BlockingMode,
) -> Result<Option<ReadSlice>, ReadError> {
    let upper = limit.upper.min(check_range(state, from)?);
    if from >= upper {
        return Ok(Some(ReadSlice::empty(from)));
    }
    let environment = &state.environment;
    let segments = state.segments.load_full();
    let first = LogState::segment_index(&segments, from);
    let mut slice = ReadSlice::empty(from);
    for (index, segment) in segments.iter().enumerate().skip(first) {
        if segment.base_offset >= upper {
            break;
        }
        let is_next = index > first;
        if is_next
            && waits == BlockingMode::Never
            && segment.may_block(environment, from, limit.max_bytes)
        {
            return Ok(None);
        }
        // A segment that ends before the bound is readable in full. Searching for its end would
        // read pages that the caller did not request.
        let ends_below = segments.get(index + 1).is_some_and(|next| next.base_offset <= upper);
        let upper = if ends_below { Offset(i64::MAX) } else { upper };
        let limit = ReadLimit { upper, ..limit };
        let check_end = || match segments.get(index + 1) {
            Some(_) if waits == BlockingMode::Never && !segment.is_end_checked() => Ok(false),
            Some(next) => state.check_end(segment, next.base_offset).map(|()| true),
            None => Ok(true),
        };
        let Some(map) = segment.map(environment)? else {
            if check_end()? {
                continue;
            }
            return Ok(None);
        };
        if waits == BlockingMode::ForDisk {
            // Prefault before touching any page: an unreadable page is an error here, but would be
            // a fault later.
            segment.prefault(environment, &map, from, limit.max_bytes)?;
        } else if waits == BlockingMode::AtFaults {
            segment.forget_evicted(&map, segment.searched_range(environment, &map, from));
        }
        if !limit.includes_unconfirmed {
            check_confirmed(segment, from)?;
        }
        match search(environment, segment, &map, from, limit)? {
            SearchOutcome::Found(at) => {
                let found = slice_from(state, (segment, &map), (from, at), limit, waits)?;
                let Some(found) = found else { return Ok(None) };
                slice = found;
                break;
            }
            SearchOutcome::Skipped(at) => {
                let limit = ReadLimit { max_bytes: limit.max_bytes.min(at.bytes), ..limit };
                let found = slice_from(state, (segment, &map), (from, at), limit, waits)?;
                let Some(found) = found else { return Ok(None) };
                slice = found;
            }
            SearchOutcome::NotFound => {}
        }
        // Offsets without records are being skipped, so check that damage is not the cause.
        let end = segment.position_of_end(environment, &map, upper)?;
        check_through(state, (segment, &map), from, end)?;
        if end == segment.limit(&map) && !check_end()? {
            return Ok(None);
        }
    }
    // If the log was deleted in between, the file that was mapped may belong to a new log of
    // the same name.
    if state.is_deleted() { Err(StorageError::Deleted.into()) } else { Ok(Some(slice)) }
}

fn search(
    environment: &DirectoryEnvironment,
    segment: &Segment,
    map: &SegmentMap,
    from: Offset,
    limit: ReadLimit,
) -> Result<SearchOutcome, ReadError> {
    if limit.skips_empty {
        return records::search(environment, segment, map, from, limit.upper);
    }
    let found = segment.locate(environment, map, from)?;
    let found = found.filter(|at| at.base_offset < limit.upper);
    Ok(found.map_or(SearchOutcome::NotFound, SearchOutcome::Found))
}

/// Returns the log end offset, if `from` is within the log.
fn check_range(state: &LogState, from: Offset) -> Result<Offset, ReadError> {
    let log_end_offset = state.log_end();
    let log_start_offset = state.log_start();
    if from < log_start_offset || from > log_end_offset {
        return Err(ReadError::OutOfRange { offset: from, log_start_offset, log_end_offset });
    }
    Ok(log_end_offset)
}

/// Returns a view of a segment's batches from `first` on, up to the limit; `None` if that would
/// block and must not.
fn slice_from(
    state: &LogState,
    (segment, map): (&Segment, &Arc<SegmentMap>),
    (from, first): (Offset, BatchPosition),
    limit: ReadLimit,
    waits: BlockingMode,
) -> Result<Option<ReadSlice>, ReadError> {
    let environment = &state.environment;
    let is_hot = segment.is_hot(map, first.position);
    let mut end = first.position + first.bytes;
    if limit.max_bytes < first.bytes {
        if !limit.at_least_one_batch {
            return Ok(Some(ReadSlice::empty(first.base_offset)));
        }
    } else {
        // The search for the upper bound reads another part of the segment.
        if !is_hot && limit.upper != Offset(i64::MAX) {
            let searched = segment.searched_range(environment, map, limit.upper);
            if !map.is_cached(searched.clone()) {
                if waits == BlockingMode::Never {
                    return Ok(None);
                }
                // The batches before an unreadable page are still served.
                let _ = segment.read_into_memory(map, searched);
            }
        }
        let wanted = first.position.saturating_add(limit.max_bytes);
        end = match limit.upper {
            Offset(i64::MAX) => segment.limit(map),
            upper => match segment.position_of_end(environment, map, upper) {
                // The batches before the damage are served: another replica may need them.
                Err(ReadError::Corrupt { position, .. }) => position as usize,
                end => end?,
            },
        };
        end = end.min(wanted).max(first.position + first.bytes);
    }
    let range = first.position..end;
    match waits {
        BlockingMode::Never if is_hot || segment.is_ready(environment, map, range.clone()) => {}
        BlockingMode::Never => return Ok(None),
        BlockingMode::AtFaults => segment.forget_evicted(map, range),
        BlockingMode::ForDisk => segment.load(environment, map, range)?,
    }
    if first.base_offset > from || !segment.is_trusted(first.position) {
        let rules = || state.batch_rules(segment);
        end = segment.checked_end(environment, map, (from, first.position..end), rules)?;
        if !is_hot {
            state.request_read_ahead(segment, first.base_offset, first.position..end);
        }
    }
    let mut records = map.view(first.position..end).ok_or(ReadError::Corrupt {
        segment: segment.base_offset,
        position: first.position as u64,
    })?;
    if limit.skips_empty && segment.has_empty_batches() {
        records = records::until_empty(records);
    }
    Ok(Some(ReadSlice { records, first_offset: first.base_offset }))
}

/// Finds the first record of a batch at or after `from`. Uses only the header if possible, because
/// the records may need decompressing.
fn first_record_from(batch: &Batch<'_>, from: Offset) -> Option<(Offset, Timestamp)> {
    let is_whole = batch.record_count() == batch.last_offset_delta().saturating_add(1);
    let attributes = batch.attributes();
    let at = batch.base_offset().max(from);
    if is_whole && attributes.timestamp_type() == TimestampType::LogAppendTime {
        return Some((at, batch.max_timestamp()));
    }
    if is_whole && at == batch.base_offset() && !attributes.has_delete_horizon() {
        return Some((at, batch.base_timestamp()));
    }
    first_record(batch, from, |_| true)
}

/// Finds the first record of a batch at or after `start` whose timestamp satisfies `wanted`.
pub(super) fn first_record(
    batch: &Batch<'_>,
    start: Offset,
    wanted: impl Fn(Timestamp) -> bool,
) -> Option<(Offset, Timestamp)> {
    let base = batch.base_offset();
    let stamped = batch.attributes().timestamp_type() == TimestampType::LogAppendTime;
    admission::first_record(batch, |record| {
        let offset = base.plus(i64::from(record.offset_delta));
        let timestamp = if stamped {
            batch.max_timestamp()
        } else {
            Timestamp(batch.base_timestamp().0.wrapping_add(record.timestamp_delta))
        };
        (offset >= start && wanted(timestamp)).then_some((offset, timestamp))
    })
}
