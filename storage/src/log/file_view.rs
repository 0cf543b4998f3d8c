//! Sends a view of a segment with `sendfile`, which queues the file's pages instead of a copy.
//!
//! The socket holds these pages until the peer has read them, long after the view is dropped. So a
//! segment remembers how far it was sent, and a truncation below that position starts a new file.

use std::io;
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use milena_protocol::ids::Offset;

use crate::disk::map::page_cache::LOAD_BLOCK_BYTES;
use crate::disk::platform;
use crate::log::reader::LogReader;
use crate::log::state::LogState;

/// Records that were read from a log, and may be sent from its file.
#[derive(Debug)]
pub struct FileView {
    reader: Arc<LogReader>,
    from: Offset,
    records: Bytes,
}

impl FileView {
    /// Wraps the records of a read at `from`. They should be committed: truncating records that
    /// were sent copies the rest of their segment.
    pub fn new(reader: Arc<LogReader>, from: Offset, records: Bytes) -> Self {
        Self { reader, from, records }
    }

    /// Whether `bytes` start within the memory of the records.
    pub fn contains(&self, bytes: &[u8]) -> bool {
        self.records.as_ptr_range().contains(&bytes.as_ptr())
    }

    /// Sends as much of `rest`, a part of the records, as the socket accepts, and returns the
    /// number of bytes. Returns `None` if the caller must write them instead: they are not in an
    /// open segment file, as in the write buffer, or sending has failed.
    ///
    /// `may_pin` gets the most page cache that `rest` can pin, in whole folios, and may decline.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] if the socket is full.
    pub fn send(
        &self,
        rest: &[u8],
        socket: BorrowedFd<'_>,
        may_pin: impl FnOnce(usize) -> bool,
    ) -> io::Result<Option<usize>> {
        let state = self.reader.state();
        let segments = state.segments.load();
        let source = segments.get(LogState::segment_index(&segments, self.from));
        let source = source.and_then(|segment| {
            let map = segment.current_map().filter(|map| map.is_intact())?;
            let position = map.position_of(rest)?;
            let (residency, end) = (&map.residency, position + rest.len());
            (residency.is_in_file(end) || residency.is_past_buffer(position)).then_some(())?;
            let file = state.environment.descriptors.get(segment.file_id)?;
            let folios = end.div_ceil(LOAD_BLOCK_BYTES) - position / LOAD_BLOCK_BYTES;
            (map.is_of(&file) && may_pin(folios * LOAD_BLOCK_BYTES)).then_some((
                segment,
                file,
                position as u64,
            ))
        });
        let Some((segment, file, position)) = source else { return Ok(None) };
        segment.sent_end.fetch_max(position + rest.len() as u64, Ordering::SeqCst);
        match platform::send_file(socket, &file, position, rest.len()) {
            Ok(sent @ 1..) => Ok(Some(sent)),
            Err(rustix::io::Errno::AGAIN) => Err(io::ErrorKind::WouldBlock.into()),
            // Writing the view tells a failed file from a failed socket, and reports it.
            Ok(_) | Err(_) => Ok(None),
        }
    }
}
