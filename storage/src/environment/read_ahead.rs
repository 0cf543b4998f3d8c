//! The queue of ranges to load and verify before their sequential readers ask for them.
//!
//! Requests are hints. One that exceeds a bound is dropped, and its reader waits for the disk.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use milena_protocol::ids::Offset;
use parking_lot::Mutex;

use crate::disk::descriptors::FileId;
use crate::disk::map::page_cache::LOAD_BLOCK_BYTES;
use crate::work_queue::WorkQueue;

/// How far ahead of one reader bytes are loaded.
pub(crate) const MAX_AHEAD_BYTES: usize = 8 << 20;
/// How much of the page cache the readers of one directory share for that.
const BUDGET_BYTES: usize = 256 << 20;
/// The maximum number of readers that are served at once, and of queued requests.
const MAX_STREAMS: usize = 256;
/// Seconds without a request after which a reader's share is free again.
const STREAM_SECONDS: u32 = 10;

/// Bytes of a segment to load and verify.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReadAheadRequest<Log> {
    pub(crate) log: Log,
    pub(crate) file_id: FileId,
    /// The first offset of the read that caused the request.
    pub(crate) from: Offset,
    pub(crate) bytes: Range<usize>,
}

#[derive(Debug)]
pub(crate) struct ReadAheadQueue<Log> {
    requests: Arc<WorkQueue<ReadAheadRequest<Log>>>,
    streams: Mutex<Vec<Stream>>,
}

/// The latest request for one reader.
#[derive(Debug)]
struct Stream {
    file_id: FileId,
    end: usize,
    requested_at: u32,
}

impl<Log: Copy + Send + 'static> ReadAheadQueue<Log> {
    pub(crate) fn new() -> Self {
        Self { requests: WorkQueue::new("storage-read"), streams: Mutex::default() }
    }

    /// Has threads call `read` until [`Self::stop`]. Each takes one block of a request, so that
    /// even a single reader's next blocks are loaded while one is verified.
    pub(crate) fn start(&self, read: impl Fn(ReadAheadRequest<Log>) + Send + Sync + 'static) {
        let requests = Arc::clone(&self.requests);
        self.requests.start(move |request: ReadAheadRequest<Log>| {
            let Range { start, end } = request.bytes;
            let block_end = (start + 1).next_multiple_of(LOAD_BLOCK_BYTES).min(end);
            if block_end < end {
                requests.push_first(ReadAheadRequest { bytes: block_end..end, ..request });
            }
            read(ReadAheadRequest { bytes: start..block_end, ..request });
        });
    }

    /// Queues the part of a request that is new and within the share of its reader, which has read
    /// up to `read_end`. `now` is in seconds of the environment's clock.
    pub(crate) fn push(&self, mut request: ReadAheadRequest<Log>, read_end: usize, now: u32) {
        let mut streams = self.streams.lock();
        streams.retain(|stream| now.saturating_sub(stream.requested_at) < STREAM_SECONDS);
        let near = read_end.saturating_sub(MAX_AHEAD_BYTES)..=read_end + MAX_AHEAD_BYTES;
        let is_own = |it: &Stream| it.file_id == request.file_id && near.contains(&it.end);
        let own = streams.iter().position(is_own);
        let count = streams.len() + usize::from(own.is_none());
        let bytes = &mut request.bytes;
        bytes.end = bytes.end.min(read_end + BUDGET_BYTES / count);
        let requested_end = own.and_then(|own| streams.get(own)).map_or(0, |stream| stream.end);
        bytes.start = bytes.start.max(requested_end);
        // Few large requests cost less than one for each read.
        let is_early = bytes.len() <= bytes.start.saturating_sub(read_end);
        if is_early || count > MAX_STREAMS || self.requests.queued_count() >= MAX_STREAMS {
            return;
        }
        if let Some(own) = own {
            streams.swap_remove(own);
        }
        streams.push(Stream { file_id: request.file_id, end: bytes.end, requested_at: now });
        drop(streams);
        self.requests.push(request);
    }

    /// Takes the pending requests, for use when no background thread runs.
    pub(crate) fn take_all(&self) -> VecDeque<ReadAheadRequest<Log>> {
        self.requests.take_all()
    }

    pub(crate) fn stop(&self) {
        self.requests.stop();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::time::Duration;

    use super::*;
    use crate::disk::descriptors::DescriptorCache;

    fn request(file_id: FileId, bytes: Range<usize>) -> ReadAheadRequest<()> {
        ReadAheadRequest { log: (), file_id, from: Offset(0), bytes }
    }

    #[test]
    fn bytes_are_requested_once() {
        let (queue, file) = (ReadAheadQueue::new(), DescriptorCache::new(0).next_id());
        for read_end in [0, 1 << 20, 5 << 20] {
            queue.push(request(file, read_end..read_end + MAX_AHEAD_BYTES), read_end, 0);
        }
        assert_eq!(queue.take_all(), [request(file, 0..8 << 20), request(file, 8 << 20..13 << 20)]);
    }

    #[test]
    fn the_blocks_of_one_request_are_read_at_once() {
        let (queue, file) = (ReadAheadQueue::new(), DescriptorCache::new(0).next_id());
        let (begun, reads) = channel();
        queue.start(move |request| {
            let (end, ended) = channel::<()>();
            begun.send((request.bytes, end)).unwrap();
            let _ = ended.recv();
        });
        queue.push(request(file, 1 << 20..5 << 20), 1 << 20, 0);
        let running = [(); 3].map(|()| reads.recv_timeout(Duration::from_secs(60)).unwrap());
        let mut blocks = running.map(|(bytes, _end)| (bytes.start >> 20, bytes.end >> 20));
        blocks.sort_unstable();
        assert_eq!(blocks, [(1, 2), (2, 4), (4, 5)]);
        queue.stop();
    }

    #[test]
    fn many_readers_share_the_budget() {
        let (queue, files) = (ReadAheadQueue::new(), DescriptorCache::new(0));
        let push = |now| queue.push(request(files.next_id(), 0..MAX_AHEAD_BYTES), 0, now);
        (0..2 * MAX_STREAMS).for_each(|_| push(0));
        let queued = queue.take_all();
        assert_eq!(queued.len(), MAX_STREAMS);
        assert_eq!(queued.back().unwrap().bytes, 0..BUDGET_BYTES / MAX_STREAMS);
        push(STREAM_SECONDS);
        assert_eq!(queue.take_all().back().unwrap().bytes, 0..MAX_AHEAD_BYTES);
    }
}
