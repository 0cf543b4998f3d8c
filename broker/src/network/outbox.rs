//! The bytes of responses that a connection has not sent yet.

use std::collections::VecDeque;
use std::io::{self, IoSlice};

use bytes::{Buf, Bytes, BytesMut};
use milena_runtime::limits::pinned_pages::PinnedPages;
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
    /// Whether the pages of the first of `files` are counted as pinned.
    is_pinned: bool,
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
    pub fn try_send(
        &mut self,
        stream: &mut ClientStream,
        pins: &mut PinnedPages,
    ) -> io::Result<usize> {
        let Some(frame) = &mut self.single else {
            return self.try_send_chunks(stream, pins).map(|sent| self.advance(sent));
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
    fn try_send_chunks(
        &mut self,
        stream: &mut ClientStream,
        pins: &mut PinnedPages,
    ) -> io::Result<usize> {
        if let (Some(file), Some(chunk)) = (self.files.front(), self.chunks.front())
            && file.contains(chunk)
        {
            let is_pinned = &mut self.is_pinned;
            let sent = stream.try_send_file(file, chunk, |bytes| {
                *is_pinned = *is_pinned || pins.try_add(bytes);
                *is_pinned
            })?;
            if sent.is_none_or(|sent| sent == chunk.len()) {
                self.files.pop_front();
                self.is_pinned = false;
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
        self.is_pinned = false;
        sent
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::sync::Arc;

    use milena_client::tcp::TcpListener;
    use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, Uuid};
    use milena_protocol::record::{BatchBuilder, BatchOptions};
    use milena_runtime::limits::pinned_pages::PinBudget;
    use milena_storage::{
        AppendContext, AppendOrigin, DirectoryOptions, LogConfig, LogDirectory, ReadLimit, RealDisk,
    };

    use super::*;
    use crate::client_stream::is_temporary;

    /// Returns a connection whose send buffer has this size.
    async fn connect(buffer_bytes: usize) -> (ClientStream, std::net::TcpStream) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        listener.set_nonblocking(true).unwrap();
        rustix::net::sockopt::set_socket_recv_buffer_size(&client, 256 << 10).unwrap();
        let (socket, _) = TcpListener::from_std(listener).unwrap().accept().await.unwrap();
        let system = milena_client::tcp::of_system(&socket).unwrap();
        rustix::net::sockopt::set_socket_send_buffer_size(system, buffer_bytes).unwrap();
        (ClientStream::Plain(socket), client)
    }

    /// Sends the whole outbox, and returns what the client receives.
    async fn deliver(
        mut outbox: Outbox,
        (mut stream, mut client): (ClientStream, std::net::TcpStream),
        pins: &mut PinnedPages,
    ) -> Vec<u8> {
        let reader = std::thread::spawn(move || {
            let mut received = Vec::new();
            client.read_to_end(&mut received).map(|_| received)
        });
        while outbox.bytes() > 0 {
            stream.writable().await.unwrap();
            assert!(outbox.try_send(&mut stream, pins).err().is_none_or(|it| is_temporary(&it)));
        }
        drop(stream);
        reader.join().unwrap().unwrap()
    }

    #[tokio::test]
    async fn later_responses_follow_the_rest_of_a_partly_sent_one() {
        let ((mut stream, client), mut outbox) = (connect(256 << 10).await, Outbox::default());
        let mut pins = PinnedPages::new(&Arc::new(PinBudget::new(0)));
        let large = b"0123456789a".repeat(400_000);
        outbox.push_whole(large[..].into());
        stream.writable().await.unwrap();
        assert!(outbox.try_send(&mut stream, &mut pins).unwrap() < large.len());
        outbox.push_whole("second".into());
        outbox.push([Bytes::from_static(b"third")], Vec::new());
        let received = deliver(outbox, (stream, client), &mut pins).await;
        assert!(received == [&large[..], b"secondthird"].concat());
    }

    /// The third batch spans two folios, and each batch takes several system calls.
    #[tokio::test]
    async fn records_are_counted_in_whole_folios_and_copied_beyond_the_budget() {
        let root = tempfile::tempdir().unwrap();
        let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
        let directory = LogDirectory::open(root.path(), options, Arc::new(RealDisk)).unwrap();
        let (id, config) = (Uuid::from_u128(9 << 64), LogConfig::default());
        let mut log = directory.open_log("orders", id, PartitionIndex(0), config).unwrap();
        for value in 0..3 {
            let mut batch = BatchBuilder::new(BatchOptions::default());
            batch.append(Timestamp(1), None, Some(&vec![value; 900_000]), &[]);
            let (leader_epoch, now, origin) = (LeaderEpoch(0), Timestamp(1), AppendOrigin::Client);
            let context = AppendContext { leader_epoch, now, origin };
            log.append_as_leader(&batch.build().unwrap(), context).unwrap();
        }
        for (limit_mib, held_mib) in [(0, 0), (7, 4), (8, 8), (100, 8)] {
            let budget = Arc::new(PinBudget::new(limit_mib << 20));
            let (mut outbox, mut expected) = (Outbox::default(), Vec::new());
            for offset in (0..3).map(Offset) {
                let limit = ReadLimit::new(Offset(3), 1_000_000);
                let records = log.reader().read(offset, limit).unwrap().records;
                expected.extend_from_slice(&records);
                outbox.push([records.clone()], vec![FileView::new(log.reader(), offset, records)]);
            }
            let mut pins = PinnedPages::new(&budget);
            assert!(deliver(outbox, connect(64 << 10).await, &mut pins).await == expected);
            assert_eq!(budget.held_bytes(), held_mib << 20);
        }
    }
}
