//! The bytes of responses that a connection has not sent yet.

use std::collections::VecDeque;
use std::io::{self, IoSlice};

use bytes::{Buf, Bytes, BytesMut};
use milena_storage::FileView;

use crate::client_stream::ClientStream;

/// The maximum number of chunks per vectored write.
const MAX_SLICES: usize = 64;

/// Finished responses, in order.
#[derive(Default)]
pub struct Outbox {
    /// The only response, if it is in one piece. There are no chunks then.
    single: Option<BytesMut>,
    chunks: VecDeque<Bytes>,
    /// The chunks that may be sent from a file, in the same order.
    files: VecDeque<FileView>,
    bytes: usize,
}

impl Outbox {
    /// Adds a response. Each of `files` must be one of its chunks.
    pub fn push(&mut self, chunks: impl IntoIterator<Item = Bytes>, files: Vec<FileView>) {
        if let Some(earlier) = self.single.take() {
            self.chunks.push_back(earlier.freeze());
        }
        for chunk in chunks {
            self.bytes += chunk.len();
            self.chunks.push_back(chunk);
        }
        files.into_iter().for_each(|file| self.files.push_back(file));
    }

    /// Adds a response that is in one piece.
    pub fn push_whole(&mut self, frame: BytesMut) {
        if self.bytes > 0 {
            return self.push([frame.freeze()], Vec::new());
        }
        (self.bytes, self.single) = (frame.len(), Some(frame));
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Sends what one system call accepts, and returns the number of bytes.
    pub fn try_send(&mut self, stream: &mut ClientStream) -> io::Result<usize> {
        let Some(frame) = &mut self.single else {
            return self.try_send_chunks(stream).map(|sent| self.advance(sent));
        };
        let sent = stream.try_write_vectored(&[IoSlice::new(frame)])?;
        self.bytes -= sent;
        match self.bytes {
            0 => self.single = None,
            _ => frame.advance(sent),
        }
        Ok(sent)
    }

    #[inline(never)]
    fn try_send_chunks(&mut self, stream: &mut ClientStream) -> io::Result<usize> {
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

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use milena_client::tcp::TcpListener;

    use super::*;
    use crate::client_stream::is_temporary;

    #[tokio::test]
    async fn later_responses_follow_the_rest_of_a_partly_sent_one() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let mut client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        listener.set_nonblocking(true).unwrap();
        rustix::net::sockopt::set_socket_recv_buffer_size(&client, 256 << 10).unwrap();
        let (socket, _) = TcpListener::from_std(listener).unwrap().accept().await.unwrap();
        let system = milena_client::tcp::of_system(&socket).unwrap();
        rustix::net::sockopt::set_socket_send_buffer_size(system, 256 << 10).unwrap();
        let (mut stream, mut outbox) = (ClientStream::Plain(socket), Outbox::default());
        let large = b"0123456789a".repeat(400_000);
        outbox.push_whole(large[..].into());
        stream.writable().await.unwrap();
        assert!(outbox.try_send(&mut stream).unwrap() < large.len());
        outbox.push_whole("second".into());
        outbox.push([Bytes::from_static(b"third")], Vec::new());
        let reader = std::thread::spawn(move || {
            let mut received = Vec::new();
            client.read_to_end(&mut received).map(|_| received)
        });
        while outbox.bytes() > 0 {
            stream.writable().await.unwrap();
            assert!(outbox.try_send(&mut stream).err().is_none_or(|error| is_temporary(&error)));
        }
        drop(stream);
        assert!(reader.join().unwrap().unwrap() == [&large[..], b"secondthird"].concat());
    }
}
