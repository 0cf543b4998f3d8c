//! The frames of one connection: requests are written in submission order, and responses are
//! matched in the same order. This layer knows lengths and correlation ids, not the content of
//! frames.
//!
//! ```text
//! request: int32 length · int16 API key · int16 version · int32 correlation id · …
//! answer:  int32 length · int32 correlation id · …
//! ```
//!
//! Memory grows with the bytes received, never with an announced length.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::IoSlice;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use bytes::{Buf, Bytes};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{Mutex as AsyncMutex, Notify, OwnedMutexGuard, mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::arrivals::Arrivals;
use crate::error::ClientError;
use crate::response_buffer::ResponseBuffer;
use crate::stream::{ReadHalf, WriteHalf};

/// The maximum number of buffers in one vectored write.
const MAX_WRITE_CHUNKS: usize = 64;

/// The length that an HTTP response appears to announce: its first four bytes.
const HTTP: i32 = i32::from_be_bytes(*b"HTTP");
/// The first two bytes of a TLS alert, with which a server rejects unencrypted requests.
const TLS_ALERT: i32 = 0x1503;

/// The reason given when the broker closes a connection.
const CLOSED: &str = "the broker closed it";

/// A receiver for the response to a submitted frame.
pub type ResponseReceiver = oneshot::Receiver<Result<Bytes, ClientError>>;

/// One socket with its reader and writer tasks.
#[derive(Debug)]
pub struct FramedTransport {
    shared: Arc<TransportShared>,
    frames: mpsc::UnboundedSender<RequestFrame>,
    /// The reader and the writer come first.
    tasks: Vec<AbortHandle>,
    /// Each of the two keeps its half locked until it ends.
    halves: (Weak<AsyncMutex<ReadHalf>>, Weak<AsyncMutex<WriteHalf>>),
}

#[derive(Debug)]
struct TransportShared {
    address: String,
    max_answer_bytes: usize,
    state: Mutex<PipelineState>,
    closed: Notify,
    arrivals: Arrivals,
}

#[derive(Debug, Default)]
struct PipelineState {
    next_correlation_id: i32,
    waiting: VecDeque<(i32, oneshot::Sender<Result<Bytes, ClientError>>)>,
    /// When a request times out whose caller has stopped waiting. Any response clears it.
    abandoned_deadline: Option<Instant>,
    lost: Option<ClientError>,
}

impl PipelineState {
    /// Whether the oldest request has timed out, with no caller left to notice.
    fn is_overdue(&self) -> bool {
        self.abandoned_deadline.is_some_and(|deadline| deadline <= Instant::now())
            && self.waiting.front().is_some_and(|(_, sender)| sender.is_closed())
    }
}

/// A request to write.
#[derive(Debug)]
struct RequestFrame {
    chunks: Vec<Bytes>,
    /// Resolved as soon as the request is written, for requests without a response.
    written: Option<oneshot::Sender<Result<Bytes, ClientError>>>,
}

impl FramedTransport {
    /// Takes ownership of a socket and starts its reader and writer tasks.
    pub fn new(address: String, read: ReadHalf, write: WriteHalf, max_answer_bytes: usize) -> Self {
        let shared = TransportShared::new(address, max_answer_bytes);
        let (frames, queue) = mpsc::unbounded_channel();
        let (read, write) = (Arc::new(AsyncMutex::new(read)), Arc::new(AsyncMutex::new(write)));
        let halves = (Arc::downgrade(&read), Arc::downgrade(&write));
        let reader = crate::tasks::spawn(read_responses(Arc::clone(&shared), read));
        let writer = crate::tasks::spawn(write_frames(Arc::clone(&shared), write, queue));
        Self { shared, frames, tasks: vec![reader.abort_handle(), writer.abort_handle()], halves }
    }

    /// Creates a transport that has only a name. Every frame submitted to it fails.
    pub fn without_socket(address: String) -> Self {
        let shared = TransportShared::new(address, 0);
        let (tasks, halves) = Default::default();
        Self { shared, frames: mpsc::unbounded_channel().0, tasks, halves }
    }

    /// Returns the address that was dialled.
    pub fn address(&self) -> &str {
        &self.shared.address
    }

    pub fn arrivals(&self) -> &Arrivals {
        &self.shared.arrivals
    }

    /// Returns whether the connection is lost, so that every further request fails.
    pub fn is_lost(&self) -> bool {
        let state = self.shared.state();
        if !state.is_overdue() {
            return state.lost.is_some();
        }
        drop(state);
        self.close(self.shared.disconnected("a request got no response in time"));
        true
    }

    /// Waits until either side has closed the connection.
    pub async fn closed(&self) {
        let closed = self.shared.closed.notified();
        if !self.is_lost() {
            closed.await;
        }
    }

    /// Notes that a caller has stopped waiting for a response that is due within `limit`. Otherwise
    /// callers that always give up early would keep using a connection whose packets are dropped.
    pub fn note_abandoned(&self, limit: Duration) {
        let mut state = self.shared.state();
        if !state.waiting.is_empty() && state.abandoned_deadline.is_none() {
            state.abandoned_deadline = Instant::now().checked_add(limit);
        }
    }

    /// Queues a frame, which `encode` builds from its correlation id; never waits. Frames are sent
    /// in the order of these calls.
    ///
    /// # Errors
    /// When the connection is lost, or the frame cannot be encoded.
    pub fn submit(
        &self,
        responded: bool,
        encode: impl FnOnce(i32) -> Result<Vec<Bytes>, ClientError>,
    ) -> Result<ResponseReceiver, ClientError> {
        let (sender, outcome) = oneshot::channel();
        let mut state = self.shared.state();
        if let Some(lost) = &state.lost {
            return Err(lost.clone());
        }
        let id = state.next_correlation_id;
        let chunks = encode(id)?;
        state.next_correlation_id = id_after(id);
        let written = if responded {
            state.waiting.push_back((id, sender));
            None
        } else {
            Some(sender)
        };
        // Send under the lock, so that the queue has the same order as the list of pending
        // responses.
        let sent = self.frames.send(RequestFrame { chunks, written });
        drop(state);
        sent.map_err(|_| self.shared.disconnected("it was closed"))?;
        Ok(outcome)
    }

    /// Ends the reader and writer tasks, and returns their socket. It fails once this is closed.
    ///
    /// # Errors
    /// When the connection is lost, or has requests in flight.
    pub async fn take_socket(&self) -> Result<DirectSocket, ClientError> {
        let shared = Arc::clone(&self.shared);
        let halves = self.halves.0.upgrade().zip(self.halves.1.upgrade());
        let (read, write) = halves.ok_or_else(|| shared.loss())?;
        self.tasks.iter().take(2).for_each(AbortHandle::abort);
        let (read, write) = (read.lock_owned().await, write.lock_owned().await);
        let (sender, closed) = oneshot::channel();
        let mut state = self.shared.state();
        if state.lost.is_some() || !state.waiting.is_empty() {
            drop(state);
            return Err(shared.loss());
        }
        let next_id = state.next_correlation_id;
        state.waiting.push_back((next_id, sender));
        let (unwritten, frames, expected_id) = (VecDeque::new(), FrameReader::new(read), next_id);
        Ok(DirectSocket { shared, closed, write, unwritten, frames, next_id, expected_id })
    }

    /// Closes the connection once `reason` resolves.
    pub fn close_when(&mut self, reason: impl Future<Output = String> + Send + 'static) {
        let (shared, tasks) = (Arc::clone(&self.shared), self.tasks.clone());
        let closer = crate::tasks::spawn(async move {
            let why = reason.await;
            shared.disconnect(shared.disconnected(why));
            tasks.iter().for_each(AbortHandle::abort);
        });
        self.tasks.push(closer.abort_handle());
    }

    /// Closes the connection; every pending request fails.
    pub fn close(&self, why: ClientError) {
        self.shared.disconnect(why);
        self.tasks.iter().for_each(AbortHandle::abort);
    }
}

impl Drop for FramedTransport {
    fn drop(&mut self) {
        self.tasks.iter().for_each(AbortHandle::abort);
    }
}

/// A socket without tasks, whose owner writes and reads it while waiting for a response.
#[derive(Debug)]
pub struct DirectSocket {
    shared: Arc<TransportShared>,
    /// Fails like a pending request when the transport is closed.
    closed: ResponseReceiver,
    write: OwnedMutexGuard<WriteHalf>,
    unwritten: VecDeque<Bytes>,
    frames: FrameReader,
    /// The correlation ids of the next request and of the next response.
    next_id: i32,
    expected_id: i32,
}

impl DirectSocket {
    /// The correlation id that the next queued frame must have.
    pub fn next_correlation_id(&self) -> i32 {
        self.next_id
    }

    pub fn queue(&mut self, frame: Bytes) {
        self.next_id = id_after(self.next_id);
        self.unwritten.push_back(frame);
    }

    /// Writes the queued frames, and reads up to the response with this correlation id.
    /// Cancel-safe.
    pub async fn response_to(&mut self, awaited: i32) -> Result<Bytes, ClientError> {
        let Self { shared, closed, write, unwritten, frames, expected_id, .. } = self;
        if closed.is_terminated() {
            return Err(shared.loss());
        }
        let exchange = async {
            while let Some(frame) = unwritten.front_mut() {
                write.write_all_buf(frame).await.map_err(|error| shared.disconnected(error))?;
                unwritten.pop_front();
            }
            write.flush().await.map_err(|error| shared.disconnected(error))?;
            loop {
                let frame = frames.next(shared).await?;
                let id = std::mem::replace(expected_id, id_after(*expected_id));
                shared.check_correlation_id(&frame, id)?;
                if id == awaited {
                    return Ok(frame);
                }
            }
        };
        tokio::select! {
            biased;
            _ = closed => Err(shared.loss()),
            response = exchange => response,
        }
    }
}

fn id_after(correlation_id: i32) -> i32 {
    correlation_id.checked_add(1).unwrap_or(0)
}

impl TransportShared {
    fn new(address: String, max_answer_bytes: usize) -> Arc<Self> {
        let (state, closed, arrivals) = (Mutex::default(), Notify::new(), Arrivals::new());
        Arc::new(Self { address, max_answer_bytes, state, closed, arrivals })
    }

    fn state(&self) -> std::sync::MutexGuard<'_, PipelineState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn disconnected(&self, why: impl ToString) -> ClientError {
        ClientError::Disconnected { address: self.address.clone(), why: why.to_string() }
    }

    fn garbled(&self, why: impl ToString) -> ClientError {
        ClientError::Garbled { address: self.address.clone(), why: why.to_string() }
    }

    /// Why the connection is unusable.
    fn loss(&self) -> ClientError {
        self.state().lost.clone().unwrap_or_else(|| self.disconnected("it was closed"))
    }

    fn check_correlation_id(&self, mut frame: &[u8], id: i32) -> Result<(), ClientError> {
        match frame.try_get_i32() {
            Ok(got) if got == id => Ok(()),
            Ok(got) => Err(self.garbled(format!("a response to request {got} instead of {id}"))),
            Err(_) => Err(self.garbled("a response without a correlation id")),
        }
    }

    /// Marks the connection as lost and fails all pending requests. Only the first reason is kept.
    fn disconnect(&self, why: ClientError) {
        let mut state = self.state();
        let is_first = state.lost.is_none();
        let why = state.lost.get_or_insert(why).clone();
        let waiting = std::mem::take(&mut state.waiting);
        drop(state);
        if is_first {
            tracing::debug!(address = self.address, error = %why, "disconnected");
        }
        self.closed.notify_waiters();
        for (_, sender) in waiting {
            // The caller may have dropped its receiver.
            let _ = sender.send(Err(why.clone()));
        }
    }
}

async fn read_responses(shared: Arc<TransportShared>, read: Arc<AsyncMutex<ReadHalf>>) {
    let mut frames = FrameReader::new(read.lock_owned().await);
    let mut responses = 0u64;
    loop {
        match frames.next(&shared).await {
            Ok(frame) => {
                responses += 1;
                if let Err(why) = deliver(&shared, frame) {
                    return shared.disconnect(why);
                }
            }
            // A broker that requires authentication responds to ApiVersions and closes the
            // connection at the next request.
            Err(ClientError::Disconnected { why, .. }) if responses == 1 && why == CLOSED => {
                return shared.disconnect(shared.disconnected(
                    "the broker closed it after the first response; if it requires authentication, \
                     set security.protocol and sasl.*",
                ));
            }
            Err(why) => return shared.disconnect(why),
        }
    }
}

/// Divides what a socket receives into frames.
#[derive(Debug)]
struct FrameReader {
    read: OwnedMutexGuard<ReadHalf>,
    buffer: ResponseBuffer,
    /// The length of the next frame, once its prefix has been taken.
    length: Option<usize>,
}

impl FrameReader {
    fn new(read: OwnedMutexGuard<ReadHalf>) -> Self {
        Self { read, buffer: ResponseBuffer::default(), length: None }
    }

    /// Reads one whole response, without its length prefix. Cancel-safe.
    async fn next(&mut self, shared: &TransportShared) -> Result<Bytes, ClientError> {
        loop {
            fill(shared, &mut self.read, &mut self.buffer, self.length.unwrap_or(4)).await?;
            if let Some(length) = self.length.take() {
                return Ok(self.buffer.take_frame(length));
            }
            self.length = Some(check_length(shared, self.buffer.take_length())?);
        }
    }
}

fn check_length(shared: &TransportShared, announced: i32) -> Result<usize, ClientError> {
    usize::try_from(announced)
        .ok()
        .filter(|length| (4..=shared.max_answer_bytes).contains(length))
        .ok_or_else(|| match announced {
            HTTP => shared.garbled("this is an HTTP port; use the Kafka port, 9092 by default"),
            _ if announced >> 16 == TLS_ALERT => shared.garbled(
                "this port uses TLS; set security.protocol to SSL, or to SASL_SSL with credentials",
            ),
            _ => shared.garbled(format!("a response of {announced} bytes")),
        })
}

/// Reads until the buffer holds `needed` bytes.
async fn fill(
    shared: &TransportShared,
    read: &mut ReadHalf,
    buffer: &mut ResponseBuffer,
    needed: usize,
) -> Result<(), ClientError> {
    while buffer.len() < needed {
        // Space is made at every poll: once bytes arrive, the previous frame is usually dropped.
        let count = poll_fn(|context| pin!(read.read_buf(buffer.space_for(needed))).poll(context));
        match count.await {
            Ok(0) => return Err(shared.disconnected(CLOSED)),
            Ok(count) => shared.arrivals.note(buffer.len() - count..buffer.len(), needed),
            // Brokers close TLS connections without a close_notify.
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => {
                return Err(shared.disconnected(CLOSED));
            }
            Err(error) => return Err(shared.disconnected(error)),
        }
    }
    Ok(())
}

/// Passes a response to the oldest pending request, whose correlation id it must have.
fn deliver(shared: &TransportShared, frame: Bytes) -> Result<(), ClientError> {
    let waiting = {
        let mut state = shared.state();
        state.abandoned_deadline = None;
        state.waiting.pop_front()
    };
    let Some((id, sender)) = waiting else {
        return Err(shared.garbled("a response without a request"));
    };
    if let Err(why) = shared.check_correlation_id(&frame, id) {
        let _ = sender.send(Err(why.clone()));
        return Err(why);
    }
    // The caller may have dropped its receiver.
    let _ = sender.send(Ok(frame));
    Ok(())
}

async fn write_frames(
    shared: Arc<TransportShared>,
    write: Arc<AsyncMutex<WriteHalf>>,
    mut queue: mpsc::UnboundedReceiver<RequestFrame>,
) {
    let mut write = write.lock_owned().await;
    let mut frames = Vec::new();
    let mut chunks = VecDeque::new();
    let mut written = Vec::new();
    while queue.recv_many(&mut frames, MAX_WRITE_CHUNKS).await > 0 {
        for frame in frames.drain(..) {
            chunks.extend(frame.chunks);
            written.extend(frame.written);
        }
        if let Err(error) = write_all(&mut write, &mut chunks).await {
            return shared.disconnect(shared.disconnected(error));
        }
        for sender in written.drain(..) {
            let _ = sender.send(Ok(Bytes::new()));
        }
    }
}

async fn write_all(write: &mut WriteHalf, chunks: &mut VecDeque<Bytes>) -> std::io::Result<()> {
    while !chunks.is_empty() {
        let slices: Vec<IoSlice<'_>> =
            chunks.iter().take(MAX_WRITE_CHUNKS).map(|chunk| IoSlice::new(chunk)).collect();
        let mut count = write.write_vectored(&slices).await?;
        if count == 0 {
            return Err(std::io::ErrorKind::WriteZero.into());
        }
        while let Some(front) = chunks.front_mut() {
            let step = count.min(front.len());
            front.advance(step);
            count -= step;
            if !front.is_empty() {
                break;
            }
            chunks.pop_front();
        }
    }
    // TLS may have accepted bytes that did not fit into the socket.
    write.flush().await
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn a_close_ends_earlier_and_later_waits() {
        let wire = FramedTransport::without_socket("broker".to_owned());
        let mut context = Context::from_waker(Waker::noop());
        let mut earlier = pin!(wire.closed());
        assert!(earlier.as_mut().poll(&mut context).is_pending());
        wire.close(wire.shared.loss());
        assert!(earlier.poll(&mut context).is_ready());
        let later = pin!(wire.closed());
        assert!(later.poll(&mut context).is_ready());
    }
}
