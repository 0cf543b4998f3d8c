//! One connection: reads frames and sends the responses in request order.
//!
//! A connection's requests run on its single task and start in order. A produce may start while
//! earlier produces await acknowledgement, and so may other brokers' writes to the share
//! coordinator. Every other request waits until all earlier responses are sent, as Kafka clients
//! expect.

use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use milena_protocol::api::ApiKey;
use milena_runtime::limits::connection_quotas::{ConnectionPermit, ConnectionPriority};
use milena_runtime::limits::memory_budget::MemoryReservation;
use milena_runtime::limits::response_budget::{EVICTED, MIN_COUNTED_BYTES};
use milena_runtime::request::{
    ConnectionPeer, IncomingRequest, ListenerScope, RequestRejection, ResponseAccounting,
    ResponseAction, StartedRequest,
};
use milena_runtime::security::{SessionEnd, SessionWatch};
use milena_runtime::system::{deferred_wakes, task_timer, tasks};
use milena_runtime::telemetry::otlp::span::OpenSpan;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::admission::{self, AdmittedConnection};
use super::authentication::{LoginError, LoginStep, SaslSession};
use super::dispatch;
use super::frame::{BadFrame, FrameBuffer, IDLE_BYTES};
use super::outbox::Outbox;
use super::rejected_clients::RejectedClients;
use crate::broker::Broker;
use crate::client_stream::{ClientStream, is_temporary};
use crate::controller::broker_liveness;
use crate::diagnostics::flight_recorder::{ClosableSocket, ConnectionActivity, RequestMark, Stage};

/// The maximum number of in-flight produces per connection; beyond it, no request is read.
const MAX_PENDING: usize = 64;
/// Finished responses are sent once they reach this size, or when no complete request is left to
/// run.
const SEND_AT_BYTES: usize = 64 * 1024;
/// How long a frame may take to arrive, plus time for its bytes.
const FRAME_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a client may take to receive its responses, plus time for their bytes.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);
/// The minimum transfer rate, averaged over a frame or a response.
const SLOWEST_BYTES_PER_SECOND: usize = 1024;
/// The maximum extra time granted for bytes, because a partial frame holds memory.
const LONGEST_TRANSFER: Duration = Duration::from_secs(600);
/// A connection without requests for this long is idle: it frees a large buffer, and may be evicted
/// for a new client.
const IDLE_AFTER: Duration = Duration::from_secs(2);
/// If this much of a frame is missing, the connection waits for all of it instead of waking for
/// every packet.
const MIN_BULK_BYTES: usize = 128 * 1024;
/// The most bytes to wait for at once. The kernel enlarges the socket's buffer to hold them.
const MAX_BULK_BYTES: usize = 1024 * 1024;
/// A frame whose bytes take longer is read as it arrives.
const BULK_TIMEOUT: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub enum DisconnectReason {
    ByPeer,
    /// No request came for `connections.max.idle.ms`.
    Idle,
    /// It was idle and was evicted for a new client.
    Displaced,
    /// The client stopped in the middle of a frame, or sent it too slowly.
    PartialFrame,
    /// The client did not read its responses, or read them too slowly.
    UnreadResponses,
    /// A frame had an invalid length.
    BadFrame(BadFrame),
    /// A request was rejected without a response.
    BadRequest(RequestRejection),
    /// The client did not re-authenticate in time.
    SessionExpired,
    /// The client's credential was revoked or has expired.
    SessionEnded(SessionEnd),
    /// Re-authentication failed.
    BadLogin(LoginError),
    /// The memory for requests is used up.
    OutOfMemory,
    /// The client did not read a response, and others needed its memory.
    Evicted,
    /// The client has to use another broker, because a disk of this one is degraded.
    Redirected,
    Failed(io::Error),
}

pub async fn serve(
    broker: Arc<Broker>,
    admitted: AdmittedConnection,
    permit: ConnectionPermit,
    rejected: &RejectedClients,
) {
    let AdmittedConnection { stream, mut peer, buffer, session, credentials } = admitted;
    peer.session = broker.security.sessions.open(credentials);
    let peer = Arc::new(peer);
    let address = peer.remote;
    let listener = peer.listener.clone();
    broker.metrics.connection_opened();
    let mut connection = ClientConnection::new(&broker, stream, peer.clone(), &permit);
    connection.buffer = buffer;
    connection.session = session;
    let closed = deferred_wakes::scope(pin!(task_timer::scope(pin!(connection.run())))).await;
    drop(permit);
    broker.metrics.connection_closed();
    if matches!(closed, DisconnectReason::Displaced) {
        broker.metrics.connection_displaced();
    }
    if let Some(connection) = peer.share_sessions.get() {
        broker.share.sessions.disconnected(*connection);
    }
    if let Some((node, epoch)) = peer.heartbeats_for.get().copied() {
        let (controller, metadata) = (broker.controllers.local.clone(), broker.metadata.clone());
        tasks::spawn(broker_liveness::fence_if_ended(controller, metadata, node, epoch));
    }
    log_closed(&closed, address, &listener, rejected);
}

/// Logs why a connection ended, so that the operator notices misconfigured clients.
fn log_closed(
    closed: &DisconnectReason,
    address: SocketAddr,
    listener: &str,
    rejected: &RejectedClients,
) {
    match closed {
        DisconnectReason::ByPeer => {
            debug!(%address, listener, "connection closed by the client")
        }
        DisconnectReason::Idle => debug!(%address, listener, "idle connection closed"),
        DisconnectReason::Displaced => {
            debug!(%address, listener, "idle connection closed for a new client");
        }
        DisconnectReason::PartialFrame => {
            debug!(%address, listener, "connection closed: incomplete frame");
        }
        DisconnectReason::UnreadResponses => {
            debug!(%address, listener, "connection closed: the client does not read its responses");
        }
        DisconnectReason::BadFrame(frame) if frame.is_tls() => {
            rejected.log(address, listener, frame);
        }
        DisconnectReason::Evicted => rejected.log(address, listener, &EVICTED),
        DisconnectReason::BadLogin(error) => rejected.log(address, listener, error),
        DisconnectReason::BadRequest(error @ RequestRejection::TooLarge(_)) => {
            rejected.log(address, listener, error);
        }
        DisconnectReason::BadFrame(frame) => {
            debug!(%address, listener, %frame, "connection closed: invalid request length");
        }
        DisconnectReason::BadRequest(refusal) => {
            debug!(%address, listener, %refusal, "connection closed: bad request");
        }
        DisconnectReason::SessionExpired => {
            debug!(%address, listener, "connection closed: the session has expired");
        }
        DisconnectReason::SessionEnded(end) => {
            debug!(%address, listener, "connection closed: {end}");
        }
        DisconnectReason::Redirected => {
            debug!(%address, listener, "connection closed: a disk is degraded");
        }
        DisconnectReason::OutOfMemory => {
            debug!(%address, listener, "connection closed: no memory for requests");
        }
        DisconnectReason::Failed(error) => {
            debug!(%address, listener, %error, "connection failed");
        }
    }
}

type PendingResponse = Pin<Box<dyn Future<Output = ResponseAction> + Send>>;

/// A produce that has started and awaits its response.
struct PendingProduce {
    /// Its position among the requests of the connection.
    sequence: u64,

    mark: RequestMark,
    response: PendingResponse,
}

struct ClientConnection<'a> {
    broker: &'a Arc<Broker>,
    /// Declared before the stream, so that it is dropped before the descriptor can be reused.
    _closable: ClosableSocket,
    stream: ClientStream,
    peer: Arc<ConnectionPeer>,
    permit: &'a ConnectionPermit,
    /// The client's SASL session, if the listener requires one.
    session: Option<SaslSession>,
    /// Reports the revocation of the client's credentials.
    revocation: SessionWatch,
    /// Whether a valid request has been received.
    has_requested: bool,
    buffer: FrameBuffer,
    memory: MemoryReservation<'a>,
    /// Produces that wait for their acknowledgement, oldest first.
    pending: VecDeque<PendingProduce>,
    /// The numbers of requests that have started, and whose responses have been queued.
    started: u64,
    responded: u64,
    /// Responses that are finished but not yet sent.
    ready: Outbox,
    /// How the responses in `ready` count towards the budgets. They include at most one fetch.
    accounting: ResponseAccounting,
    /// The spans of the requests whose responses are in `ready`.
    traced: Vec<OpenSpan>,
    /// When the current frame began to arrive.
    frame_began_at: Option<Instant>,
    /// The connection's activity, as visible to observers.
    activity: Arc<ConnectionActivity>,
    /// The most recently started request.
    latest: Option<RequestMark>,
}

impl<'a> ClientConnection<'a> {
    fn new(
        broker: &'a Arc<Broker>,
        stream: ClientStream,
        peer: Arc<ConnectionPeer>,
        permit: &'a ConnectionPermit,
    ) -> Self {
        let activity = broker.diagnostics.requests.connected();
        let socket = stream.descriptor().filter(|_| peer.scope != ListenerScope::Controllers);
        Self {
            broker,
            _closable: ClosableSocket::new(&activity, socket),
            stream,
            revocation: peer.session.as_ref().map(|it| it.watch()).unwrap_or_default(),
            peer,
            permit,
            session: None,
            has_requested: false,
            buffer: FrameBuffer::default(),
            memory: MemoryReservation::new(broker.limits.requests()),
            pending: VecDeque::new(),
            started: 0,
            responded: 0,
            ready: Outbox::default(),
            accounting: ResponseAccounting::default(),
            traced: Vec::new(),
            frame_began_at: None,
            activity,
            latest: None,
        }
    }

    async fn run(mut self) -> DisconnectReason {
        let closed = loop {
            if let Err(closed) = self.turn().await {
                break closed;
            }
        };
        // Responses that were finished before the error are still sent.
        let _ = self.send().await;
        closed
    }

    /// Runs the requests that have arrived, sends what is ready, then waits for more.
    async fn turn(&mut self) -> Result<(), DisconnectReason> {
        while self.pending.len() < MAX_PENDING && self.peer.muted.until().is_none() {
            let max_bytes = self.broker.limits.request_max_bytes(&self.peer);
            match self.buffer.next_frame(max_bytes).map_err(DisconnectReason::BadFrame)? {
                Some(frame) => {
                    self.frame_began_at = None;
                    self.begin(frame).await?;
                    self.note_oldest();
                }
                None => break,
            }
            // Later responses must not join one that counts towards the budget of nodes.
            if self.ready.bytes() >= SEND_AT_BYTES || self.accounting.is_for_node {
                self.send().await?;
            }
        }
        self.send().await?;
        deferred_wakes::yield_if_busy().await;
        if let Some(until) = self.peer.muted.until() {
            return self.wait_while_muted(until).await;
        }
        if self.pending.is_empty() {
            return self.receive().await;
        }
        if self.pending.len() >= MAX_PENDING {
            return self.await_oldest_response().await;
        }
        self.receive_or_await_response().await
    }

    /// Stops reading until `until`, because the client has exceeded a quota. Responses are still
    /// sent.
    async fn wait_while_muted(&mut self, until: Instant) -> Result<(), DisconnectReason> {
        if !self.pending.is_empty() {
            return self.await_oldest_response().await;
        }
        self.latest = None;
        let over = async move {
            tokio::time::sleep_until(until).await;
            ResponseAction::Nothing
        };
        self.unless_closed(Box::pin(over), true, true).await.map(drop)
    }

    async fn begin(&mut self, frame: Bytes) -> Result<(), DisconnectReason> {
        let request =
            dispatch::read_header(&self.peer, frame).map_err(DisconnectReason::BadRequest)?;
        self.has_requested = true;
        if self.activity.is_disconnected() || dispatch::is_redirected(self.broker, &request) {
            return Err(DisconnectReason::Redirected);
        }
        if self.peer.scope == ListenerScope::All && !self.broker.readiness.is_ready() {
            dispatch::wait_until_ready(self.broker, &request).await;
        }
        if !request.may_overlap() {
            while !self.pending.is_empty() {
                self.send().await?;
                self.await_oldest_response().await?;
            }
        }
        let end = self.revocation.end();
        if let Some(session) = &self.session {
            let is_login = matches!(request.key, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate);
            if is_login && session.is_renewable() && !end.is_some_and(SessionEnd::is_final) {
                return Box::pin(self.renew_login(request)).await;
            }
            if session.is_over() {
                return Err(DisconnectReason::SessionExpired);
            }
        }
        if let Some(end) = end {
            return Err(DisconnectReason::SessionEnded(end));
        }
        let ends_with_session = !request.may_revoke_sender();
        // With acks=0, a producer may disconnect as soon as it has sent its records.
        let ends_with_client = request.key != ApiKey::Produce;
        let is_snapshot = request.key == ApiKey::FetchSnapshot;
        let mark = self.broker.diagnostics.requests.begin(&self.activity, &request.context);
        self.latest = Some(mark);
        assert!(self.pending.len() < MAX_PENDING, "too many pending responses");
        let sequence = self.started;
        self.started += 1;
        let begun = dispatch::start(self.broker, request);
        match begun.map_err(DisconnectReason::BadRequest)? {
            StartedRequest::Done(response) if self.pending.is_empty() => {
                self.queue_in_order(sequence, response)
            }
            StartedRequest::Done(response) => {
                let response = Box::pin(std::future::ready(response));
                self.pending.push_back(PendingProduce { sequence, mark, response });
                Ok(())
            }
            StartedRequest::Produce(later) => {
                self.pending.push_back(PendingProduce { sequence, mark, response: later });
                Ok(())
            }
            StartedRequest::Other(later) => {
                // A produce that must first call another broker also waits for earlier ones.
                while !self.pending.is_empty() {
                    self.send().await?;
                    self.await_oldest_response().await?;
                }
                self.send().await?;
                let response =
                    self.unless_closed(later, ends_with_client, ends_with_session).await?;
                // Only a node gets a snapshot.
                self.accounting.is_for_node = is_snapshot;
                self.queue_in_order(sequence, response)
            }
        }
    }

    async fn renew_login(&mut self, request: IncomingRequest) -> Result<(), DisconnectReason> {
        assert_eq!(self.started, self.responded, "authentication overtakes a response");
        let Some(session) = &mut self.session else { return Ok(()) };
        let image = self.broker.metadata.image_owned();
        let guard = self.broker.guard(&self.peer.listener, self.peer.remote.ip());
        match session.renew(guard, &image, request).await.map_err(DisconnectReason::BadRequest)? {
            LoginStep::Continue(response) | LoginStep::Done(response, _) => {
                self.queue_response(response)
            }
            LoginStep::Failed(response, error) => {
                self.send().await?;
                tokio::time::sleep(admission::pause_after_failure(&self.broker.config)).await;
                self.queue_response(response)?;
                self.send().await?;
                // As after a failed initial authentication.
                let _ = timeout(admission::READING_TIME, self.stream.closed_or_readable()).await;
                Err(DisconnectReason::BadLogin(error))
            }
        }
    }

    /// Runs a request until its client closes the connection: a long poll must not outlive its
    /// client, nor its client's session.
    async fn unless_closed(
        &mut self,
        mut later: PendingResponse,
        ends_with_client: bool,
        ends_with_session: bool,
    ) -> Result<ResponseAction, DisconnectReason> {
        let mut watch = ends_with_client;
        self.peer.has_next_request.store(!self.buffer.is_empty(), Ordering::Relaxed);
        loop {
            tokio::select! {
                biased;
                end = self.revocation.ended(), if ends_with_session => {
                    return Err(DisconnectReason::SessionEnded(end));
                }
                response = self.activity.follow(self.latest, &mut later) => return Ok(response),
                closed = self.stream.closed_or_readable(), if watch => match closed {
                    Ok(true) | Err(_) => return Err(DisconnectReason::ByPeer),
                    // The next request has come, and waits for its turn.
                    Ok(false) => {
                        watch = false;
                        self.peer.has_next_request.store(true, Ordering::Relaxed);
                    }
                },
            }
        }
    }

    fn queue_in_order(
        &mut self,
        sequence: u64,
        response: ResponseAction,
    ) -> Result<(), DisconnectReason> {
        assert_eq!(sequence, self.responded, "a response is out of order");
        self.responded += 1;
        self.queue_response(response)
    }

    fn queue_response(&mut self, response: ResponseAction) -> Result<(), DisconnectReason> {
        match response {
            ResponseAction::Send(chunks) => {
                self.ready.push(chunks, Vec::new());
                Ok(())
            }
            ResponseAction::SendFiles(chunks, files, accounting) => {
                self.accounting = accounting;
                self.ready.push(chunks, files);
                Ok(())
            }
            ResponseAction::SendTraced(chunks, span, accounting) => {
                self.traced.push(span);
                self.accounting.mapped_bytes += accounting.mapped_bytes;
                self.accounting.is_for_node |= accounting.is_for_node;
                self.queue_response(ResponseAction::Send(chunks))
            }
            ResponseAction::Nothing => Ok(()),
            ResponseAction::Close(rejection) => Err(DisconnectReason::BadRequest(rejection)),
        }
    }

    /// Publishes the longest-waiting request to observers.
    fn note_oldest(&self) {
        self.activity.set(self.pending.front().map(|oldest| oldest.mark.at(Stage::Waiting)));
    }

    async fn await_oldest_response(&mut self) -> Result<(), DisconnectReason> {
        let Some(oldest) = self.pending.front_mut() else {
            return Ok(());
        };
        let response = (&mut oldest.response).await;
        self.queue_finished_responses(response).await
    }

    /// Queues the oldest pending response and the finished ones after it, so that one system call
    /// sends them all.
    async fn queue_finished_responses(
        &mut self,
        mut response: ResponseAction,
    ) -> Result<(), DisconnectReason> {
        loop {
            let oldest = self.pending.pop_front().expect("a response has a pending request");
            self.note_oldest();
            self.queue_in_order(oldest.sequence, response)?;
            let Some(next) = self.pending.front_mut() else { return Ok(()) };
            match poll_fn(|context| Poll::Ready(next.response.as_mut().poll(context))).await {
                Poll::Ready(finished) => response = finished,
                Poll::Pending => return Ok(()),
            }
        }
    }

    /// Waits for more requests or for the oldest pending response, whichever comes first.
    async fn receive_or_await_response(&mut self) -> Result<(), DisconnectReason> {
        let Some(oldest) = self.pending.front_mut() else {
            return Ok(());
        };
        let finished = tokio::select! {
            biased;
            response = &mut oldest.response => Some(response),
            readable = self.stream.readable() => {
                readable.map_err(DisconnectReason::Failed)?;
                None
            }
        };
        match finished {
            Some(response) => self.queue_finished_responses(response).await,
            // Readiness may be spurious; the loop then waits for the response again.
            None => self.read_once().await.map(|_| ()),
        }
    }

    /// Waits for bytes and reads them.
    async fn receive(&mut self) -> Result<(), DisconnectReason> {
        while !self.read_once().await? && !self.read_in_bulk().await? {
            self.wait_readable().await?;
        }
        Ok(())
    }

    /// Briefly waits for the rest of a large frame, and reads it. Returns false if it read nothing.
    async fn read_in_bulk(&mut self) -> Result<bool, DisconnectReason> {
        let missing = self.buffer.missing_bytes(self.broker.limits.request_max_bytes(&self.peer));
        let is_slow = self.frame_began_at.is_some();
        if missing < MIN_BULK_BYTES
            || is_slow
            || !self.stream.set_low_water(missing.min(MAX_BULK_BYTES))
        {
            return Ok(false);
        }
        // The read reports an error of the socket.
        let _ = task_timer::timeout_at(Instant::now() + BULK_TIMEOUT, self.stream.readable()).await;
        let has_read = self.read_once().await;
        self.stream.set_low_water(1);
        has_read
    }

    /// Reads the bytes that have arrived. Returns false if there are none.
    async fn read_once(&mut self) -> Result<bool, DisconnectReason> {
        let max_bytes = self.broker.limits.request_max_bytes(&self.peer);
        if self.has_large_empty_buffer() && self.broker.limits.requests().is_scarce() {
            self.buffer.release();
        }
        if !self.memory.resize(self.buffer.wanted_capacity(max_bytes)).await {
            return Err(DisconnectReason::OutOfMemory);
        }
        self.buffer.prepare_read(max_bytes);
        match self.stream.try_read_buf(self.buffer.incoming()) {
            Ok(0) => Err(DisconnectReason::ByPeer),
            Ok(_) => Ok(true),
            Err(error) if is_temporary(&error) => Ok(false),
            Err(error) => Err(DisconnectReason::Failed(error)),
        }
    }

    fn has_large_empty_buffer(&self) -> bool {
        self.buffer.is_empty() && self.buffer.capacity() > IDLE_BYTES
    }

    /// Waits for bytes, up to the client's timeout.
    async fn wait_readable(&mut self) -> Result<(), DisconnectReason> {
        assert_eq!(self.started, self.responded, "a connection idles with a response to come");
        assert_eq!(self.ready.bytes(), 0, "a connection idles with unsent responses");
        let idle = self.broker.limits.idle_timeout();
        let is_between_frames = self.buffer.is_empty();
        let time_limit = if is_between_frames {
            self.frame_began_at = None;
            idle
        } else {
            let began_at = *self.frame_began_at.get_or_insert_with(Instant::now);
            left_of(FRAME_TIMEOUT, began_at, self.buffer.len()).min(idle)
        };
        let soon = time_limit.min(IDLE_AFTER);
        let ready = tokio::select! {
            biased;
            ready = task_timer::timeout_at(Instant::now() + soon, self.stream.readable()) => ready,
            end = self.revocation.ended_finally() => {
                return Err(DisconnectReason::SessionEnded(end));
            }
        };
        if let Some(ready) = ready {
            return ready.map_err(DisconnectReason::Failed);
        }
        if self.has_large_empty_buffer() {
            self.buffer.release();
            self.memory.resize(0).await;
        }
        let silence = self.permit.mark_idle(self.priority());
        let ready = tokio::select! {
            biased;
            () = silence.reported() => return Err(DisconnectReason::Displaced),
            end = self.revocation.ended_finally() => {
                return Err(DisconnectReason::SessionEnded(end));
            }
            ready = timeout(time_limit - soon, self.stream.readable()) => ready,
        };
        match ready {
            // The slot already belongs to the new client.
            _ if silence.is_notified() => Err(DisconnectReason::Displaced),
            Ok(ready) => ready.map_err(DisconnectReason::Failed),
            Err(_) if is_between_frames => Err(DisconnectReason::Idle),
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

    async fn wait_writable(&mut self, time_limit: Duration) -> Result<(), DisconnectReason> {
        let time_limit = time_limit.min(self.broker.limits.idle_timeout());
        self.activity.set(self.latest.map(|latest| latest.at(Stage::Sending)));
        let ready = tokio::select! {
            biased;
            end = self.revocation.ended() => return Err(DisconnectReason::SessionEnded(end)),
            ready = timeout(time_limit, self.stream.writable()) => ready,
        };
        self.note_oldest();
        match ready {
            Ok(ready) => ready.map_err(DisconnectReason::Failed),
            Err(_) => Err(DisconnectReason::UnreadResponses),
        }
    }

    async fn send(&mut self) -> Result<(), DisconnectReason> {
        if self.ready.bytes() == 0 {
            return Ok(());
        }
        // After an error, nothing more may be sent.
        let mut outbox = std::mem::take(&mut self.ready);
        let ResponseAccounting { mapped_bytes, is_for_node } = std::mem::take(&mut self.accounting);
        let bytes = outbox.bytes().saturating_sub(mapped_bytes);
        let held = (bytes >= MIN_COUNTED_BYTES).then(|| {
            let (limits, evicted) = (&self.broker.limits, Arc::new(Notify::new()));
            let budget = if is_for_node { limits.node_responses() } else { limits.responses() };
            (budget.hold(bytes, &evicted), evicted)
        });
        let (began_at, mut sent_bytes) = (Instant::now(), 0);
        while outbox.bytes() > 0 {
            match outbox.try_send(&mut self.stream) {
                Ok(0) => return Err(DisconnectReason::ByPeer),
                Ok(sent) => sent_bytes += sent,
                Err(error) if is_temporary(&error) => {
                    let time_left = left_of(RESPONSE_TIMEOUT, began_at, sent_bytes);
                    let Some((_, evicted)) = &held else {
                        self.wait_writable(time_left).await?;
                        continue;
                    };
                    tokio::select! {
                        biased;
                        () = evicted.notified() => return Err(DisconnectReason::Evicted),
                        writable = self.wait_writable(time_left) => writable?,
                    }
                }
                Err(error) => return Err(DisconnectReason::Failed(error)),
            }
        }
        while self.stream.has_unsent() {
            match self.stream.try_flush() {
                Err(error) if is_temporary(&error) => {
                    self.wait_writable(left_of(RESPONSE_TIMEOUT, began_at, sent_bytes)).await?;
                }
                flushed => flushed.map_err(DisconnectReason::Failed)?,
            }
        }
        // Keep its allocations for the next responses.
        self.ready = outbox;
        self.traced.clear();
        Ok(())
    }
}

/// How much longer a transfer may take.
fn left_of(timeout: Duration, began_at: Instant, moved_bytes: usize) -> Duration {
    let for_bytes = Duration::from_secs((moved_bytes / SLOWEST_BYTES_PER_SECOND) as u64);
    (timeout + for_bytes.min(LONGEST_TRANSFER)).saturating_sub(began_at.elapsed())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A client that trickles bytes times out, but a slow link can still deliver a large batch.
    #[test]
    fn a_transfer_has_time_for_its_bytes() {
        let ago = |seconds| Instant::now().checked_sub(Duration::from_secs(seconds)).unwrap();
        let timeout = Duration::from_secs(30);
        assert!(left_of(timeout, ago(0), 0) > Duration::from_secs(29));
        assert_eq!(left_of(timeout, ago(40), 100), Duration::ZERO);
        assert_eq!(left_of(timeout, ago(700), 90 << 20), Duration::ZERO);
        assert!(left_of(timeout, ago(40), 20 * SLOWEST_BYTES_PER_SECOND) > Duration::from_secs(9));
    }
}
