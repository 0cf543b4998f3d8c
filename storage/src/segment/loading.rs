//! Tells whether a read of a segment would wait, and brings its bytes into memory if so.

use std::ops::Range;
use std::sync::atomic::Ordering;

use milena_protocol::ids::Offset;

use super::{Segment, SegmentFileKind};
use crate::disk::OpenMode;
use crate::disk::map::SegmentMap;
use crate::disk::map::page_cache::LOAD_BLOCK_BYTES;
use crate::environment::DirectoryEnvironment;
use crate::error::ReadError;
use crate::health;
use crate::segment::verified::VERIFIED_SLACK_BYTES;

/// The size of an active segment's tail that is assumed to be in memory.
const HOT_TAIL_BYTES: usize = 8 << 20;
/// A batch of the default `max.message.bytes` and an index interval: how far a search goes from its
/// index entry, and a verification beyond its range.
const OVERRUN_BYTES: usize = (1 << 20) + (16 << 10);
/// From this size on, a read loads whole blocks, and a run of reads counts as sequential.
const BULK_BYTES: usize = 256 << 10;

impl Segment {
    /// Whether reading from an offset's batch on may have to wait, for the disk or for checksums
    /// that were not verified yet. If not, the search for the batch does not wait, and
    /// [`Self::is_ready`] decides about the range that it finds.
    pub(crate) fn may_block(
        &self,
        environment: &DirectoryEnvironment,
        offset: Offset,
        max_bytes: usize,
    ) -> bool {
        let size = usize::try_from(self.size()).unwrap_or(usize::MAX);
        let map = self.map.load();
        if let (Some(map), Some(position)) = (&*map, self.fresh_position(offset, size))
            && self.is_hot(map, position)
        {
            return false;
        }
        let is_indexed = self.offset_index.load().is_lookup_in_memory(self.relative(offset));
        let Some(map) = map.as_ref().filter(|_| is_indexed) else { return size > 0 };
        let start = self.indexed_position(environment, offset);
        let end = start.saturating_add(max_bytes).min(size);
        let unchecked = self.unchecked_part(start..end);
        // The search for a fresh batch begins at an index entry, which is older in a quiet log.
        let is_near_fresh = unchecked.end < end && unchecked.len() <= VERIFIED_SLACK_BYTES;
        if !unchecked.is_empty() && !is_near_fresh && !self.is_verified(environment, &unchecked) {
            return true;
        }
        // Large responses are sent from the file, so it must be open.
        !self.is_hot(map, start)
            && (self.file(environment).is_err() || !map.is_cached(start..start + OVERRUN_BYTES))
    }

    /// Whether a range is in memory, and at most a small part of it is still to be verified.
    pub(crate) fn is_ready(
        &self,
        environment: &DirectoryEnvironment,
        map: &SegmentMap,
        range: Range<usize>,
    ) -> bool {
        let unchecked = self.unchecked_part(range.clone());
        let most = unchecked.start..unchecked.end.saturating_sub(VERIFIED_SLACK_BYTES);
        // In this order: a thread that reloads pages forgets their verification first.
        map.is_cached(range) && (most.is_empty() || self.is_verified(environment, &most))
    }

    /// Whether the bytes from a position on are so recent that they count as being in memory.
    #[inline]
    pub(crate) fn is_hot(&self, map: &SegmentMap, position: usize) -> bool {
        let size = self.limit(map);
        let hot_bytes = if self.sealed.load(Ordering::Acquire) { 0 } else { HOT_TAIL_BYTES };
        let hot_from = size.saturating_sub(hot_bytes).max(map.residency.uncached_end());
        let buffered_from =
            map.residency.buffered_from().filter(|_| !map.residency.is_past_buffer(position));
        position >= buffered_from.unwrap_or(size).min(hot_from)
            && self.is_trusted(position + VERIFIED_SLACK_BYTES)
    }

    fn unchecked_part(&self, range: Range<usize>) -> Range<usize> {
        range.start..range.end.min(usize::try_from(self.checked_from()).unwrap_or(usize::MAX))
    }

    fn is_verified(&self, environment: &DirectoryEnvironment, range: &Range<usize>) -> bool {
        self.verified.lock().expire(environment.seconds()).nearly_covers(range)
    }

    /// The position of the index entry at which a search for `offset` starts, unverified.
    fn indexed_position(&self, environment: &DirectoryEnvironment, offset: Offset) -> usize {
        let path = || self.path(SegmentFileKind::OffsetIndex);
        let index = self.offset_index.load();
        index.floor(&path, &*environment.disk, self.relative(offset)).position as usize
    }

    /// The bytes that a search for `offset` may touch.
    pub(crate) fn searched_range(
        &self,
        environment: &DirectoryEnvironment,
        map: &SegmentMap,
        offset: Offset,
    ) -> Range<usize> {
        let (start, limit) = (self.indexed_position(environment, offset), self.limit(map));
        start.min(limit)..limit.min(start + OVERRUN_BYTES)
    }

    /// Loads the pages that a read from an offset will touch. Blocks.
    pub(crate) fn prefault(
        &self,
        environment: &DirectoryEnvironment,
        map: &SegmentMap,
        offset: Offset,
        max_bytes: usize,
    ) -> Result<(), ReadError> {
        let start = self.indexed_position(environment, offset);
        let end = start.saturating_add(max_bytes).min(self.limit(map));
        if end.saturating_sub(start) >= BULK_BYTES {
            // Without the descriptor, the response is copied instead of sent from the file.
            let _ = self.file(environment);
        }
        self.load(environment, map, start.min(end)..end).or_else(|error| {
            // A failure of the whole disk is not damage to this segment.
            self.check_readable(environment, self.limit(map))?;
            Err(error)
        })
    }

    /// As [`Self::read_into_memory`], for a consumer or follower. Cached pages are not mapped,
    /// because they may be sent from the file.
    pub(crate) fn load(
        &self,
        environment: &DirectoryEnvironment,
        map: &SegmentMap,
        range: Range<usize>,
    ) -> Result<(), ReadError> {
        self.forget_evicted(map, range.clone());
        let is_bulk = range.len() >= BULK_BYTES;
        let touched = range.start..range.end + if is_bulk { OVERRUN_BYTES } else { 0 };
        if map.is_cached(touched.clone()) {
            return Ok(());
        }
        if is_bulk {
            self.load_blocks(environment, map, touched);
        }
        self.fault_in(map, range)
    }

    /// Reads the blocks around a range, except those that may still be written. Best effort.
    fn load_blocks(
        &self,
        environment: &DirectoryEnvironment,
        map: &SegmentMap,
        range: Range<usize>,
    ) {
        let block_start = |position: usize| position - position % LOAD_BLOCK_BYTES;
        let limit = self.limit(map);
        let final_end = match map.residency.buffered_from() {
            None if self.sealed.load(Ordering::Acquire) => limit,
            buffered_from => block_start(limit.min(buffered_from.unwrap_or(limit))),
        };
        let end = range.end.next_multiple_of(LOAD_BLOCK_BYTES).min(final_end);
        if range.start < end {
            let open = || environment.disk.open(&self.path(SegmentFileKind::Log), OpenMode::Read);
            let _ = map.load_blocks(block_start(range.start)..end, &open);
        }
    }

    /// Reads a range into memory. Blocks. A page that the disk cannot read counts as damage; a lack
    /// of memory or descriptors does not.
    pub(crate) fn read_into_memory(
        &self,
        map: &SegmentMap,
        range: Range<usize>,
    ) -> Result<(), ReadError> {
        self.forget_evicted(map, range.clone());
        self.fault_in(map, range)
    }

    fn fault_in(&self, map: &SegmentMap, range: Range<usize>) -> Result<(), ReadError> {
        let start = range.start;
        map.fault_in(range).map_err(|error| {
            let passing = health::transient_error("read a segment", &error);
            passing.map_or_else(|| self.corrupt(start), ReadError::Storage)
        })
    }

    /// Returns the unverified bytes that the reader of `read` will probably need next, up to `most`
    /// beyond it. The verified range that leads up to `read` shows how long it has been sequential.
    pub(crate) fn range_ahead(&self, read: Range<usize>, most: usize) -> Option<Range<usize>> {
        let (run, _) = self.verified.lock().range_at(read.start)?;
        let behind = read.start - run.start;
        let window = behind.saturating_mul(4).min(most);
        let ahead = self.unchecked_part(run.end..read.end + window);
        let is_due = behind >= BULK_BYTES && run.end < read.end + window / 2;
        (is_due && !ahead.is_empty()).then_some(ahead)
    }
}
