//! What consumers are given: batches with records, as long as there are any.
//!
//! By the protocol a consumer continues behind the last batch of an answer, even if compaction has
//! emptied that batch. Many clients continue behind the last record instead, so an answer without
//! records makes them ask for the same offset for ever; some misread what follows several empty
//! batches. So an answer begins with a batch that holds a record at or behind the offset asked for,
//! in whichever segment it is, and ends before the next empty batch. Only where no record is left,
//! the answer is the last empty batch, by which clients that follow the protocol reach the end.

use bytes::Bytes;
use milena_protocol::ids::Offset;
use milena_protocol::record::batch::Batch;
use milena_protocol::record::run::Batches;

use crate::disk::map::SegmentMap;
use crate::environment::DirectoryEnvironment;
use crate::error::ReadError;
use crate::log::admission;
use crate::segment::{BatchPosition, Segment};

/// What a search in a segment found.
#[derive(Clone, Copy, Debug)]
pub(super) enum SearchOutcome {
    /// The first batch to return.
    Found(BatchPosition),
    /// Only batches that are to be left out, of which this is the last.
    Skipped(BatchPosition),
    NotFound,
}

/// Looks in a segment for a batch below `upper` with a record at or behind `from`.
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

/// Whether a batch that reaches to `from` or further has a record there. The header tells, unless
/// compaction took records out of the batch and `from` lies within it.
fn holds_record_from(batch: &Batch<'_>, from: Offset) -> bool {
    let count = batch.record_count();
    let is_whole = count == batch.last_offset_delta().saturating_add(1);
    if count > 0 && (is_whole || batch.base_offset() >= from) {
        return true;
    }
    // Damage is reported, not skipped.
    batch.verify_crc().is_err()
        || count > 0 && admission::last_record_offset(batch).is_none_or(|last| last >= from)
}

/// Consecutive batches up to the next one without records, but for the first.
pub(super) fn until_empty(records: Bytes) -> Bytes {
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
