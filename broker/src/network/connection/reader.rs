//! Receives the frames of one connection. Memory is reserved before the buffer grows, and every
//! wait for bytes has a timeout.

use std::time::Duration;

use bytes::Bytes;
use milena_runtime::limits::ClientLimits;
use milena_runtime::limits::connection_quotas::{ConnectionPermit, ConnectionPriority};
use milena_runtime::limits::memory_budget::MemoryReservation;
use milena_runtime::limits::memory_plan::max_socket_backlog;
use milena_runtime::request::ConnectionPeer;
use milena_runtime::system::{task_timer, tasks};
use tokio::time::{Instant, timeout};

use super::socket::ClientSocket;
use super::transfer_time::left_of;
use crate::client_stream::is_temporary;
use crate::network::disconnect::DisconnectReason;
use crate::network::frame::{BadFrame, FIRST_BYTES, FrameBuffer};

/// How long a frame may take to arrive, plus time for its bytes.
const FRAME_TIMEOUT: Duration = Duration::from_secs(30);
/// A connection without requests for this long is idle: it frees its buffer, and may be evicted
/// for a new client.
pub(super) const IDLE_AFTER: Duration = Duration::from_secs(2);
/// If this much of a frame is missing, the connection waits for all of it instead of waking for
/// every packet.
const MIN_BULK_BYTES: usize = 128 * 1024;
/// The most bytes to wait for at once. The kernel enlarges the socket's buffer to hold them.
const MAX_BULK_BYTES: usize = 1024 * 1024;
/// A frame whose bytes take longer is read as it arrives.
const BULK_TIMEOUT: Duration = Duration::from_millis(100);
/// This many received bytes do not wait behind larger requests, and need no reservation once they
/// are copied out of the buffer. The limit on connections bounds them.
const SMALL_BYTES: usize = 4 * 1024;
/// A buffer is freed after this many reads in a row that have used less than an eighth of it.
const MAX_LIGHT_READS: u8 = 16;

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
    /// Counts towards [`MAX_LIGHT_READS`].
    light_reads: u8,
    is_node: bool,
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
            light_reads: 0,
            is_node: false,
        }
    }

    /// The next frame, if all of it has arrived.
    #[inline]
    pub(super) fn next_frame(&mut self) -> Result<Option<Bytes>, BadFrame> {
        match self.buffer.next_frame(self.max_bytes) {
            Ok(Some(frame)) if self.limits.requests().is_scarce() => Ok(Some(self.detach(frame))),
            other => other,
        }
    }

    /// Copies a small frame, so that a long poll or an unread response does not hold the buffer.
    #[cold]
    fn detach(&mut self, frame: Bytes) -> Bytes {
        if frame.len() > SMALL_BYTES {
            return frame;
        }
        self.release_buffer();
        Bytes::copy_from_slice(&frame)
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

    /// Frees an almost empty buffer if other connections need the memory, or this one does not.
    #[inline]
    pub(super) fn release_scarce_memory(&mut self) {
        if self.light_reads >= MAX_LIGHT_READS || self.limits.requests().is_scarce() {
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
            || self.limits.requests().is_scarce()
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
        if !self.try_reserve_frame(socket) {
            Box::pin(self.wait_for_memory(socket)).await?;
        }
        self.try_read(socket)
    }

    /// Queues for the memory of the whole frame. Meanwhile the kernel goes on receiving, and only
    /// closing the connection frees that memory.
    async fn wait_for_memory(&mut self, socket: &mut ClientSocket) -> Result<(), DisconnectReason> {
        self.shrink_buffer();
        let (bytes, queued_at) = (self.buffer.final_capacity(self.max_bytes), Instant::now());
        let backlog = self.limits.socket_backlog().filter(|_| !self.is_node);
        let stream = &mut socket.stream;
        let exceeded = async move {
            match backlog {
                Some(budget) => {
                    budget.exceeded_by(move || stream.unread_bytes(), max_socket_backlog).await
                }
                None => std::future::pending().await,
            }
        };
        let is_reserved = tokio::select! {
            biased;
            is_reserved = self.memory.resize_in_turn(bytes) => is_reserved,
            () = exceeded => return Err(DisconnectReason::SocketBacklog),
        };
        if !is_reserved {
            return Err(DisconnectReason::OutOfMemory);
        }
        self.buffer.grow_to(bytes);
        // The wait does not count towards the client's timeout.
        self.frame_began_at = self.frame_began_at.map(|at| at + queued_at.elapsed());
        Ok(())
    }

    /// Reserves the memory for [`Self::try_read`]. Returns false if that would have to wait.
    pub(super) fn try_reserve(&mut self, socket: &ClientSocket) -> bool {
        self.buffer.grow_for_pipeline(|bytes| self.memory.try_resize_unless_scarce(bytes));
        self.try_reserve_frame(socket)
    }

    #[inline]
    fn try_reserve_frame(&mut self, socket: &ClientSocket) -> bool {
        self.memory.try_resize_unless_scarce(self.wanted_capacity())
            || self.try_reserve_scarce(socket)
    }

    /// Reserves the whole frame, so that it can be completed. A length alone reserves nothing.
    #[cold]
    fn try_reserve_scarce(&mut self, socket: &ClientSocket) -> bool {
        if self.buffer.len() + socket.stream.unread_bytes() <= SMALL_BYTES {
            return self.memory.try_resize_with_priority(self.wanted_capacity());
        }
        let bytes = self.buffer.final_capacity(self.max_bytes);
        let is_reserved = match self.is_node {
            true => self.memory.try_resize_with_priority(bytes),
            false => self.limits.requests().waiting() == 0 && self.memory.try_resize(bytes),
        };
        if is_reserved {
            self.buffer.grow_to(bytes);
        }
        is_reserved
    }

    /// Lets the requests of this connection go ahead of those of clients.
    pub(super) fn mark_as_node(&mut self) {
        self.is_node = true;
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
            Ok(_) => {
                let is_light = self.buffer.capacity() > FIRST_BYTES.max(8 * self.buffer.len());
                self.light_reads = if is_light { self.light_reads.saturating_add(1) } else { 0 };
                Ok(true)
            }
            Err(error) if is_temporary(&error) => Ok(false),
            Err(error) => Err(DisconnectReason::Failed(error)),
        }
    }

    /// Frees the buffer if it is almost empty.
    #[cold]
    fn release_buffer(&mut self) {
        if self.buffer.len() <= SMALL_BYTES && !self.memory.is_empty() {
            self.shrink_buffer();
        }
    }

    #[cold]
    fn shrink_buffer(&mut self) {
        self.buffer.shrink();
        self.light_reads = 0;
        let bytes = self.buffer.len();
        self.memory.try_resize(if bytes <= SMALL_BYTES { 0 } else { bytes });
    }

    /// Waits for more bytes of a frame, up to its timeout.
    async fn wait_for_rest(&mut self, socket: &mut ClientSocket) -> Result<(), DisconnectReason> {
        self.release_scarce_memory();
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
        // This includes the memory for the rest of a frame whose client has stopped sending.
        if self.buffer.capacity() > 2 * self.buffer.len() {
            self.shrink_buffer();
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
