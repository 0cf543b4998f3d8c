//! Steps through the batches of a file about which nothing else is known.

use std::io;
use std::ops::Range;

use milena_protocol::record::batch::{Batch, HEADER_BYTES, LENGTH_POSITION, LOG_OVERHEAD_BYTES};

use crate::disk::file_window::FileWindow;

/// Returns where the batch at `position` claims to end, if the file can hold it.
pub(crate) fn batch_end(file: &mut FileWindow, position: u64) -> io::Result<Option<u64>> {
    let field = file.bytes(position, LOG_OVERHEAD_BYTES)?.get(LENGTH_POSITION..);
    let length = field.and_then(|it| it.first_chunk().copied()).map_or(0, u32::from_be_bytes);
    let bytes = LOG_OVERHEAD_BYTES as u64 + u64::from(length);
    Ok((bytes >= HEADER_BYTES as u64 && position + bytes <= file.size())
        .then_some(position + bytes))
}

/// Returns the bytes of a batch, if they match its checksum.
pub(crate) fn intact_batch(file: &mut FileWindow, range: Range<u64>) -> io::Result<Option<&[u8]>> {
    let bytes = file.bytes(range.start, (range.end - range.start) as usize)?;
    Ok(Batch::parse(bytes).is_ok_and(|(batch, _)| batch.verify_crc().is_ok()).then_some(bytes))
}
