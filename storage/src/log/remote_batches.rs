//! Searches batches that were read from the remote tier, by the rules of the local log.

use bytes::Bytes;
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::record::batch::Batch;
use milena_protocol::record::run::Batches;

use crate::log::reader::{first_record, records};

/// Returns the batches that a consumer at `from` gets with
/// [`ReadLimit::skips_empty`](crate::ReadLimit::skips_empty); `None` if none has a record for it.
pub fn skip_empty(batches: &Bytes, from: Offset) -> Option<Bytes> {
    let mut position = 0;
    for batch in Batches::new(batches) {
        if records::holds_record_from(&batch, from) {
            return Some(records::until_empty(batches.slice(position..)));
        }
        position += batch.total_bytes();
    }
    None
}

/// Finds the first record of a batch from offset `from` on whose timestamp is at least `least`.
pub fn find_record(
    batch: &Batch<'_>,
    from: Offset,
    least: Timestamp,
) -> Option<(Offset, Timestamp)> {
    first_record(batch, from, |timestamp| timestamp >= least)
}
