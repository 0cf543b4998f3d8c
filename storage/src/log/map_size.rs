//! How much of the active segment is mapped.
//!
//! Address space can be as small as 512 GiB, so a log maps twice what its file needs, and replaces
//! the map when the file outgrows it. Readers keep the map that they have. A map that shows chunks
//! of the write buffer cannot be replaced without waiting for the disk, so a log maps its whole
//! segment before it gets one.

use std::sync::Arc;

use crate::config::LogConfig;
use crate::environment::PageRequest;
use crate::log::published::PublishedWriter;
use crate::log::state::{LogState, LogTail};
use crate::segment::Segment;

const MIN_MAP_BYTES: usize = 4 << 20;

/// Returns the size of a new map for a file of `file_bytes`.
pub(super) fn map_bytes(config: &LogConfig, file_bytes: usize) -> usize {
    let wanted = file_bytes.saturating_mul(2).max(MIN_MAP_BYTES);
    wanted.min(config.segment_bytes as usize).max(file_bytes)
}

impl LogState {
    /// Enlarges the writer's map, unless it reaches `end` already. Best effort: an append that
    /// does not fit opens a new writer.
    pub(super) fn extend_map(&self, tail: &mut LogTail, segment: &Arc<Segment>, end: usize) {
        if tail.writer.as_ref().is_some_and(|it| end > it.capacity()) {
            let capacity = map_bytes(&tail.config, end);
            self.replace_map(tail, segment, capacity);
        }
    }

    /// Frees the page tables of large segments. Only `munmap` does that on every kernel, so their
    /// maps are dropped, and the writer's is replaced. Blocks; best effort.
    pub(crate) fn release_page_tables(&self) {
        let is_large = |it: &Segment| it.size() > MIN_MAP_BYTES as u64 && !it.is_buffered();
        // A truncation holds the lock for long.
        let Some(mut tail) = self.tail.try_lock() else { return };
        let (segments, active) = (self.segments.load_full(), self.active());
        let maps = Vec::from_iter(segments.iter().filter_map(|it| it.current_map()));
        let capacity = tail.writer.as_ref().map(|it| it.capacity());
        if let Some(capacity) = capacity.filter(|_| is_large(&active)) {
            self.replace_map(&mut tail, &active, capacity);
            self.repeat_allocation(&tail);
        }
        let unwritten = segments.iter().take(segments.len() - usize::from(capacity.is_some()));
        for segment in unwritten.filter(|it| is_large(it)) {
            segment.unmap_idle(self.environment.seconds(), 0);
        }
        // Appends must not wait for the unmapping.
        drop(tail);
        drop(maps);
    }

    fn replace_map(&self, tail: &mut LogTail, segment: &Arc<Segment>, capacity: usize) {
        let Some(old) = tail.writer.as_ref().filter(|_| !tail.buffering.has_chunk()) else {
            return;
        };
        let Ok(file) = segment.file(&self.environment) else { return };
        let Some(writer) = old.enlarged(&file, capacity) else { return };
        // The last view of a map leaves the unmapping to another thread.
        let _view = old.map().view(0..0);
        tail.writer = None;
        segment.attach_map(writer.map());
        tail.writer = Some(PublishedWriter::new(&self.published, segment, writer));
    }

    /// Maps the whole segment if a batch of `bytes` may go to the write buffer.
    #[cold]
    pub(super) fn extend_map_if_busy(
        &self,
        tail: &mut LogTail,
        segment: &Arc<Segment>,
        bytes: usize,
    ) {
        let whole = tail.config.segment_bytes as usize;
        let is_partial = tail.writer.as_ref().is_some_and(|it| it.capacity() < whole);
        if !is_partial || !tail.buffering.may_be_busy(&self.environment, bytes) {
            return;
        }
        self.extend_map(tail, segment, whole);
        self.repeat_allocation(tail);
    }

    /// An allocation that is running counts only for the previous map.
    fn repeat_allocation(&self, tail: &LogTail) {
        if tail.pace.low_bytes == 0 {
            self.environment.maintenance.request_pages(PageRequest::Space(self.number));
        }
    }
}
