//! Skips empty batches in reads for consumers, as long as records follow.
//!
//! The protocol has a consumer continue after the last batch of a response, even if compaction has
//! emptied that batch. Many clients continue after the last record instead, so a response without
//! records makes them fetch the same offset forever, and some misread what follows several empty
//! batches. So a response starts with a batch that holds a record at or after the requested offset,
//! in whichever segment that is, and ends before the next empty batch. Only if no record is left is
//! the response the last empty batch, which lets conforming clients reach the end.

use bytes::Bytes;
use milena_protocol::ids::Offset;
use milena_protocol::record::batch::Batch;
use milena_protocol::record::run::Batches;

use crate::disk::map::SegmentMap;
use crate::environment::DirectoryEnvironment;
use crate::error::ReadError;
use crate::log::admission;
use crate::segment::{BatchPosition, Segment};

/// The result of a search in a segment.
#[derive(Clone, Copy, Debug)]
pub(super) enum SearchOutcome {
    /// The first batch to return.
    Found(BatchPosition),
    /// Only batches to skip, of which this is the last.
    Skipped(BatchPosition),
    NotFound,
}

/// Searches a segment for a batch below `upper` with a record at or after `from`.
pub(super) fn search(
    environment: &DirectoryEnvironment,
    segment: &Segment,
    map: &SegmentMap,
    from: Offset,
    upper: Offset,
) -> Result<SearchOutcome, ReadError> {
    let mut passed = None;
    let found = segment.first_batch(environment, map, from, |at, batch| {
        if batch.last_offset() < from {
            return false;
        }
        let is_wanted = at.base_offset >= upper || holds_record_from(batch, from);
        if !is_wanted {
            passed = Some(at);
        }
        is_wanted
    })?;
    Ok(match (found.filter(|at| at.base_offset < upper), passed) {
        (Some(found), _) => SearchOutcome::Found(found),
        (None, Some(passed)) => SearchOutcome::Skipped(passed),
        (None, None) => SearchOutcome::NotFound,
    })
}

/// Returns whether a batch that reaches `from` has a record at or after it. The header suffices,
/// unless compaction removed records from the batch and `from` is inside it.
pub(crate) fn holds_record_from(batch: &Batch<'_>, from: Offset) -> bool {
    let count = batch.record_count();
    let is_whole = count == batch.last_offset_delta().saturating_add(1);
    if count > 0 && (is_whole || batch.base_offset() >= from) {
        return true;
    }
    // Damage is reported, not skipped.
    batch.verify_crc().is_err()
        || count > 0 && admission::last_record_offset(batch).is_none_or(|last| last >= from)
}

/// Returns the batches up to the next empty one, always including the first.
pub(crate) fn until_empty(records: Bytes) -> Bytes {
    let mut batches = Batches::new(&records);
    batches.next();
    let mut end = batches.position();
    while let Some(batch) = batches.next() {
        if batch.record_count() == 0 {
            return records.slice(..end);
        }
        end = batches.position();
    }
    records
}
