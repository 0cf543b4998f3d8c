//! Reads batches from an offset on: chooses the path, and whether the read may block.

use bytes::BytesMut;
use milena_protocol::ids::Offset;

use super::handle::LogReader;
use super::recent;
use super::segment_read::{BlockingMode, read_state};
use super::slice::{ReadLimit, ReadSlice};
use crate::error::ReadError;
use crate::log::derived::lookup_indexes;
use crate::log::state::LogState;

impl LogReader {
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
}
