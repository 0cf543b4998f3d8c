//! The memory into which a connection reads its responses.
//!
//! Frames are slices of the buffer, and the space of dropped frames is used again. The buffer grows
//! with the bytes received, not with an announced length.

use bytes::{Buf, Bytes, BytesMut};

/// The announced length that is believed before any bytes have arrived.
const FIRST_BYTES: usize = 64 * 1024;
/// Spare bytes after a frame. A read that leaves some has emptied the socket, which saves the next
/// one.
const SPARE_BYTES: usize = 1024;

/// The bytes received and not yet handed out.
#[derive(Debug, Default)]
pub(crate) struct ResponseBuffer {
    bytes: BytesMut,
    /// The size of the allocation, including the frames that were split from it.
    allocated: usize,
    /// The size of the largest frame so far.
    largest: usize,
}

impl ResponseBuffer {
    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the buffer with space for more of the `needed` bytes, which exceed [`Self::len`].
    pub(crate) fn space_for(&mut self, needed: usize) -> &mut BytesMut {
        let received = self.bytes.len();
        if received == 0 {
            // This fails while an earlier frame is in use.
            let _ = self.bytes.try_reclaim(self.allocated);
        }
        let is_full = received == self.bytes.capacity();
        let allowed = if is_full { 2 * received } else { self.bytes.capacity() };
        let wanted = needed.min(allowed.max(self.largest).max(FIRST_BYTES));
        if !self.bytes.try_reclaim(wanted - received) {
            let mut grown = BytesMut::with_capacity(wanted + SPARE_BYTES);
            grown.extend_from_slice(&self.bytes);
            (self.allocated, self.bytes) = (grown.capacity(), grown);
        }
        &mut self.bytes
    }

    /// Takes a length prefix, which must have arrived.
    pub(crate) fn take_length(&mut self) -> i32 {
        self.bytes.get_i32()
    }

    /// Takes a frame, which must have arrived.
    pub(crate) fn take_frame(&mut self, length: usize) -> Bytes {
        self.largest = self.largest.max(length);
        self.bytes.split_to(length).freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Receives a frame in reads that are as large as the buffer allows, and counts them.
    fn receive(buffer: &mut ResponseBuffer, length: usize) -> (Bytes, usize) {
        let mut reads = 0;
        while buffer.len() < length {
            let space = buffer.space_for(length);
            space.resize(space.capacity().min(length), 7);
            reads += 1;
        }
        (buffer.take_frame(length), reads)
    }

    #[test]
    fn an_announced_length_reserves_little() {
        let mut buffer = ResponseBuffer::default();
        assert!(buffer.space_for(100 << 20).capacity() <= 2 * FIRST_BYTES);
    }

    #[test]
    fn later_frames_take_one_read_and_reuse_the_memory_of_dropped_ones() {
        let mut buffer = ResponseBuffer::default();
        let address = receive(&mut buffer, 900_000).0.as_ptr();
        let (kept, reads) = receive(&mut buffer, 600_000);
        assert_eq!((kept.as_ptr(), reads), (address, 1));
        let (next, reads) = receive(&mut buffer, 900_000);
        assert_eq!((next.len(), reads), (900_000, 1));
    }
}
