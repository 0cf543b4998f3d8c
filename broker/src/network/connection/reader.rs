//! Receives the frames of one connection. Memory is reserved before the buffer grows, and every
//! wait for bytes has a timeout.

use std::time::Duration;

use bytes::Bytes;
use milena_runtime::limits::ClientLimits;
use milena_runtime::limits::connection_quotas::{ConnectionPermit, ConnectionPriority};
use milena_runtime::limits::memory_budget::MemoryReservation;
use milena_runtime::request::ConnectionPeer;
use milena_runtime::system::{task_timer, tasks};
use tokio::time::{Instant, timeout};

use super::socket::ClientSocket;
use super::transfer_time::left_of;
use crate::client_stream::is_temporary;
use crate::network::disconnect::DisconnectReason;
use crate::network::frame::{BadFrame, FrameBuffer, IDLE_BYTES};

/// How long a frame may take to arrive, plus time for its bytes.
const FRAME_TIMEOUT: Duration = Duration::from_secs(30);
/// A connection without requests for this long is idle: it frees a large buffer, and may be evicted
/// for a new client.
pub(super) const IDLE_AFTER: Duration = Duration::from_secs(2);
/// If this much of a frame is missing, the connection waits for all of it instead of waking for
/// every packet.
const MIN_BULK_BYTES: usize = 128 * 1024;
/// The most bytes to wait for at once. The kernel enlarges the socket's buffer to hold them.
const MAX_BULK_BYTES: usize = 1024 * 1024;
/// A frame whose bytes take longer is read as it arrives.
const BULK_TIMEOUT: Duration = Duration::from_millis(100);

/// The read half of a connection.
pub(super) struct RequestReader<'a> {
    limits: &'a ClientLimits,
    peer: &'a ConnectionPeer,
    permit: &'a ConnectionPermit,
    /// The maximum size of a frame.
    max_bytes: usize,
    buffer: FrameBuffer,
    memory: MemoryReservation<'a>,
    /// When the current frame began to arrive.
    frame_began_at: Option<Instant>,
    /// Whether a valid request has been received.
    has_requested: bool,
}

impl<'a> RequestReader<'a> {
    /// Continues with the bytes that the connection's admission has left in `buffer`.
    pub(super) fn new(
        limits: &'a ClientLimits,
        peer: &'a ConnectionPeer,
        permit: &'a ConnectionPermit,
        buffer: FrameBuffer,
    ) -> Self {
        Self {
            limits,
            peer,
            permit,
            max_bytes: limits.request_max_bytes(peer),
            buffer,
            memory: MemoryReservation::new(limits.requests()),
            frame_began_at: None,
            has_requested: false,
        }
    }

    /// The next frame, if all of it has arrived.
    #[inline]
    pub(super) fn next_frame(&mut self) -> Result<Option<Bytes>, BadFrame> {
        self.buffer.next_frame(self.max_bytes)
    }

    /// Notes that the last frame was a valid request.
    #[inline]
    pub(super) fn note_request(&mut self) {
        self.frame_began_at = None;
        self.has_requested = true;
    }

    /// Whether any byte of the next frame has arrived.
    #[inline]
    pub(super) fn has_bytes(&self) -> bool {
        !self.buffer.is_empty()
    }

    /// Frees a large, empty buffer if other connections need the memory.
    #[inline]
    pub(super) fn release_scarce_memory(&mut self) {
        if self.has_large_empty_buffer() && self.limits.requests().is_scarce() {
            self.release_buffer();
        }
    }

    /// Waits for more bytes of a frame, and reads them.
    pub(super) async fn receive_rest(
        &mut self,
        socket: &mut ClientSocket,
    ) -> Result<(), DisconnectReason> {
        while !self.read_once(socket).await? && !self.read_in_bulk(socket).await? {
            self.wait_for_rest(socket).await?;
        }
        Ok(())
    }

    /// Briefly waits for the rest of a large frame, and reads it. Returns false if it read nothing.
    async fn read_in_bulk(&mut self, socket: &mut ClientSocket) -> Result<bool, DisconnectReason> {
        let missing = self.buffer.missing_bytes(self.max_bytes);
        let is_slow = self.frame_began_at.is_some();
        if missing < MIN_BULK_BYTES
            || is_slow
            || !socket.stream.set_low_water(missing.min(MAX_BULK_BYTES))
        {
            return Ok(false);
        }
        // The read reports an error of the socket.
        let _ =
            task_timer::timeout_at(Instant::now() + BULK_TIMEOUT, socket.stream.readable()).await;
        let has_read = self.read_once(socket).await;
        socket.stream.set_low_water(1);
        has_read
    }

    pub(super) async fn yield_and_read(
        &mut self,
        socket: &mut ClientSocket,
    ) -> Result<bool, DisconnectReason> {
        tasks::yield_now().await;
        self.read_once(socket).await
    }

    /// As [`Self::try_read`], after waiting for the memory.
    async fn read_once(&mut self, socket: &mut ClientSocket) -> Result<bool, DisconnectReason> {
        let bytes = self.wanted_capacity();
        match self.memory.resize(bytes).await {
            true => self.try_read(socket),
            false => Err(DisconnectReason::OutOfMemory),
        }
    }

    /// Reserves the memory for [`Self::try_read`]. Returns false if that would have to wait.
    pub(super) fn try_reserve(&mut self) -> bool {
        let budget = self.limits.requests();
        self.buffer.grow_for_pipeline(|bytes| !budget.is_scarce() && self.memory.try_resize(bytes));
        self.memory.try_resize(self.wanted_capacity())
    }

    fn wanted_capacity(&self) -> usize {
        self.buffer.wanted_capacity(self.max_bytes)
    }

    /// Reads the bytes that have arrived, into reserved memory. Returns false if there are none.
    #[inline]
    pub(super) fn try_read(&mut self, socket: &mut ClientSocket) -> Result<bool, DisconnectReason> {
        self.buffer.prepare_read(self.max_bytes);
        match socket.stream.try_read_buf(self.buffer.incoming()) {
            Ok(0) => Err(DisconnectReason::ByPeer),
            Ok(_) => Ok(true),
            Err(error) if is_temporary(&error) => Ok(false),
            Err(error) => Err(DisconnectReason::Failed(error)),
        }
    }

    fn has_large_empty_buffer(&self) -> bool {
        self.buffer.is_empty() && self.buffer.capacity() > IDLE_BYTES
    }

    #[cold]
    fn release_buffer(&mut self) {
        self.buffer.release();
        self.memory.try_resize(0);
    }

    /// Waits for more bytes of a frame, up to its timeout.
    async fn wait_for_rest(&mut self, socket: &mut ClientSocket) -> Result<(), DisconnectReason> {
        let began_at = *self.frame_began_at.get_or_insert_with(Instant::now);
        let time_limit =
            left_of(FRAME_TIMEOUT, began_at, self.buffer.len()).min(self.limits.idle_timeout());
        let soon = Instant::now() + time_limit.min(IDLE_AFTER);
        let ready = tokio::select! {
            biased;
            ready = task_timer::timeout_at(soon, socket.stream.readable()) => ready,
            end = socket.revocation.ended_finally() => {
                return Err(DisconnectReason::SessionEnded(end));
            }
        };
        match ready {
            Some(ready) => ready.map_err(DisconnectReason::Failed),
            None => self.wait_while_idle(socket, time_limit).await,
        }
    }

    /// Continues a wait for bytes that has lasted for [`IDLE_AFTER`], up to `time_limit` in total.
    pub(super) async fn wait_while_idle(
        &mut self,
        socket: &mut ClientSocket,
        time_limit: Duration,
    ) -> Result<(), DisconnectReason> {
        let time_left = time_limit.saturating_sub(IDLE_AFTER);
        if self.has_large_empty_buffer() {
            self.release_buffer();
        }
        let silence = self.permit.mark_idle(self.priority());
        let ready = tokio::select! {
            biased;
            () = silence.reported() => return Err(DisconnectReason::Displaced),
            end = socket.revocation.ended_finally() => {
                return Err(DisconnectReason::SessionEnded(end));
            }
            ready = timeout(time_left, socket.stream.readable()) => ready,
        };
        match ready {
            // The slot already belongs to the new client.
            _ if silence.is_notified() => Err(DisconnectReason::Displaced),
            Ok(ready) => ready.map_err(DisconnectReason::Failed),
            Err(_) if self.buffer.is_empty() => Err(DisconnectReason::Idle),
            Err(_) => Err(DisconnectReason::PartialFrame),
        }
    }

    fn priority(&self) -> ConnectionPriority {
        if self.peer.heartbeats_for.get().is_some() {
            ConnectionPriority::Node
        } else if self.has_requested {
            ConnectionPriority::Client
        } else {
            ConnectionPriority::Unidentified
        }
    }
}
