//! The limit and the result of a read.

use bytes::Bytes;
use milena_protocol::ids::Offset;

use crate::disk::map;
use crate::error::ReadError;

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

    pub(super) fn empty(first_offset: Offset) -> Self {
        Self { records: Bytes::new(), first_offset }
    }
}
