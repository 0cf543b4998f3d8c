//! Copies the tail of a log as records, like a follower.

use std::sync::Arc;

use milena_protocol::ids::Timestamp;

use super::error::{MoveError, log_error};
use crate::error::{ReadError, StorageError};
use crate::log::current_location::LogPlace;
use crate::log::reader::{LogReader, ReadLimit};
use crate::log::state::LogState;
use crate::log::writer::Log;

/// Appends up to about the given number of bytes to the copy. Returns the number appended, which is
/// 0 if it has caught up.
pub(super) fn copy(
    source: &Arc<LogState>,
    copy: &mut Log,
    truncation_count: &mut u64,
    (max_bytes, now): (usize, Timestamp),
) -> Result<u64, MoveError> {
    agree(source, copy, truncation_count, now).map_err(MoveError::Target)?;
    let from = copy.log_end_offset();
    let upper = source.log_end();
    if from >= upper {
        return Ok(0);
    }
    let reader = LogReader::new(LogPlace::new(Arc::clone(source)));
    let slice = match reader.read_blocking(from, ReadLimit::new(upper, max_bytes)) {
        Ok(slice) => slice,
        // The log was truncated or lost its oldest records; the next call handles that.
        Err(ReadError::OutOfRange { .. }) => return Ok(1),
        Err(error) => return Err(MoveError::Log(error)),
    };
    if slice.records.is_empty() {
        source.ensure_available().map_err(log_error)?;
        return Ok(0);
    }
    if slice.first_offset < from && copy.local_start_offset() == from {
        // The log starts inside a batch, and the copy starts with the whole batch.
        copy.truncate_fully_and_start_at(slice.first_offset, now).map_err(MoveError::Target)?;
    }
    let appended = copy.append_as_follower(&slice.records, now);
    // Not a transient error: the copy may have appended zeros.
    slice.ensure_intact().map_err(|error| MoveError::Copy(error.to_string()))?;
    appended?;
    copy.update_high_watermark(source.high_watermark());
    Ok(slice.records.len() as u64)
}

/// Applies the log's truncations and start offset to the copy.
fn agree(
    source: &LogState,
    copy: &mut Log,
    truncation_count: &mut u64,
    now: Timestamp,
) -> Result<(), StorageError> {
    let (count, start) = (source.segments.truncation_count(), source.log_start());
    if count != *truncation_count {
        let agreed = {
            let epochs = source.epochs.read();
            copy.state.epochs.read().agreed_end(copy.log_end_offset(), &epochs, source.log_end())
        };
        match agreed {
            Some(end) if end >= copy.local_start_offset() => copy.truncate_to(end, now)?,
            _ => copy.truncate_fully_and_start_at(start, now)?,
        }
        *truncation_count = count;
    }
    if start > copy.log_end_offset() {
        return copy.truncate_fully_and_start_at(start, now);
    }
    if start > copy.local_start_offset() {
        let handle = copy.start_handle();
        handle.advance_local(start)?;
        handle.remove_below_start(now)?;
    }
    Ok(())
}

/// Whether the copy ends where the log does.
pub(super) fn has_all(source: &LogState, copy: &Log, truncation_count: u64) -> bool {
    source.segments.truncation_count() == truncation_count
        && copy.log_end_offset() == source.log_end()
}
