//! Reads what was appended a moment ago, as followers and most consumers do, with one lookup.

use bytes::{Bytes, BytesMut};
use milena_protocol::ids::Offset;

use crate::log::published::PublishedLog;

/// Below this size a copy is cheaper than a view.
const MAX_COPIED_BYTES: usize = 2 << 10;
/// The number of copies of one size that an allocation has space for.
const COPIES_PER_BUFFER: usize = 16;

/// Returns all batches from `from` to `upper` or the log end. Returns `None` if that takes a search
/// or a check, or more than `max_bytes`; the general read then also reports any error.
pub(super) fn read(
    log: &PublishedLog,
    (from, upper): (Offset, Offset),
    max_bytes: usize,
    copies: Option<&mut BytesMut>,
) -> Option<Bytes> {
    log.reads.note_read();
    let end = log.log_end();
    if from < log.log_start() || from > end || log.is_deleted() {
        return None;
    }
    let upper = upper.min(end);
    if from >= upper {
        return Some(Bytes::new());
    }
    log.with_written(|segment, map| {
        let range = segment.fresh_range(map, from..upper).filter(|it| it.len() <= max_bytes)?;
        // A gap before the first batch must be checked.
        let bytes = map.bytes(range.clone()).filter(|it| it.starts_with(&from.0.to_be_bytes()))?;
        let records = match copies {
            Some(copies) if bytes.len() < MAX_COPIED_BYTES => {
                if copies.capacity() < bytes.len() || !copies.is_empty() {
                    *copies = BytesMut::with_capacity(bytes.len() * COPIES_PER_BUFFER);
                }
                copies.extend_from_slice(bytes);
                copies.split().freeze()
            }
            _ => map.view(range)?,
        };
        map.is_intact().then_some(records)
    })
}
