//! The bytes of responses that a connection has not sent yet.

use std::collections::VecDeque;
use std::io::{self, IoSlice};

use bytes::{Buf, Bytes};
use milena_storage::FileView;

use crate::client_stream::ClientStream;

/// The maximum number of chunks per vectored write.
const MAX_SLICES: usize = 64;

/// Finished responses, in order.
#[derive(Default)]
pub struct Outbox {
    chunks: VecDeque<Bytes>,
    /// The chunks that may be sent from a file, in the same order.
    files: VecDeque<FileView>,
    bytes: usize,
}

impl Outbox {
    /// Adds a response. Each of `files` must be one of its chunks.
    pub fn push(&mut self, chunks: Vec<Bytes>, files: Vec<FileView>) {
        for chunk in chunks {
            self.bytes += chunk.len();
            self.chunks.push_back(chunk);
        }
        files.into_iter().for_each(|file| self.files.push_back(file));
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Sends what one system call accepts, and returns the number of bytes.
    pub fn try_send(&mut self, stream: &mut ClientStream) -> io::Result<usize> {
        let sent = match self.chunks.as_slices() {
            ([only], []) if self.files.is_empty() => {
                stream.try_write_vectored(&[IoSlice::new(only)])?
            }
            _ => self.try_send_several(stream)?,
        };
        Ok(self.advance(sent))
    }

    #[inline(never)]
    fn try_send_several(&mut self, stream: &mut ClientStream) -> io::Result<usize> {
        if let (Some(file), Some(chunk)) = (self.files.front(), self.chunks.front())
            && file.contains(chunk)
        {
            let sent = stream.try_send_file(file, chunk)?;
            if sent.is_none_or(|sent| sent == chunk.len()) {
                self.files.pop_front();
            }
            if let Some(sent) = sent {
                return Ok(sent);
            }
        }
        let file = self.files.front().filter(|_| stream.sends_files());
        let is_copied = |chunk: &&Bytes| !file.is_some_and(|file| file.contains(chunk));
        let (mut slices, mut count) = ([IoSlice::new(&[]); MAX_SLICES], 0);
        // The first chunk is always written, even if the next file's view overlaps it.
        let mut chunks = self.chunks.iter();
        let copied = chunks.next().into_iter().chain(chunks.take_while(is_copied));
        for (slice, chunk) in slices.iter_mut().zip(copied) {
            *slice = IoSlice::new(chunk);
            count += 1;
        }
        let slices = slices.get(..count).unwrap_or_default();
        stream.try_write_part(slices, count < self.chunks.len())
    }

    fn advance(&mut self, sent: usize) -> usize {
        self.bytes -= sent;
        let mut left = sent;
        while let Some(first) = self.chunks.front_mut() {
            if left < first.len() {
                first.advance(left);
                return sent;
            }
            left -= first.len();
            self.chunks.pop_front();
        }
        assert_eq!((self.bytes, left), (0, 0), "the outbox has miscounted its bytes");
        self.files.clear();
        sent
    }
}
