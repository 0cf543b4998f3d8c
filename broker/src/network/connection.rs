//! One connection: reads frames and sends the responses in request order.
//!
//! A connection's requests run on its single task and start in order. A produce may start while
//! earlier produces await acknowledgement, and so may other brokers' writes to the share
//! coordinator. Every other request waits until all earlier responses are sent, as Kafka clients
//! expect.
//!
//! A request finds little of this code in the CPU's caches. So the usual steps are plain functions,
//! and those that seldom have to wait run in a future of their own.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use milena_protocol::api::ApiKey;
use milena_reports::dev::node_channel::Verdict;
use milena_runtime::limits::ClientLimits;
use milena_runtime::limits::connection_quotas::{ConnectionPermit, ConnectionPriority};
use milena_runtime::limits::memory_budget::MemoryReservation;
use milena_runtime::limits::response_budget::MIN_COUNTED_BYTES;
use milena_runtime::request::{
    ConnectionPeer, IncomingRequest, ListenerScope, ResponseAccounting, ResponseAction,
    StartedRequest,
};
use milena_runtime::security::{SessionEnd, SessionWatch};
use milena_runtime::system::deferred_wakes;
use milena_runtime::system::task_timer::{self, Deadline};
use milena_runtime::system::tasks::{self, rarely};
use milena_runtime::telemetry::otlp::span::OpenSpan;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::admission::{self, AdmittedConnection};
use super::authentication::{LoginStep, SaslSession};
use super::disconnect::{DisconnectReason, log_closed};
use super::frame::{FrameBuffer, IDLE_BYTES};
use super::outbox::Outbox;
use super::rejected_clients::RejectedClients;
use super::{dispatch, faults};
use crate::broker::Broker;
use crate::broker::readiness::Readiness;
use crate::client_stream::{ClientStream, is_temporary};
use crate::controller::broker_liveness;
use crate::diagnostics::flight_recorder::{
    ClosableSocket, ConnectionActivity, FlightRecorder, RequestMark, Stage,
};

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
    let Err(closed) = deferred_wakes::scope(pin!(task_timer::scope(pin!(connection.run())))).await;
    // Responses that were finished before the error are still sent.
    let _ = rarely(|| connection.send()).await;
    drop(connection);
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

type PendingResponse = Pin<Box<dyn Future<Output = ResponseAction> + Send>>;

/// A produce that has started and awaits its response.
struct PendingProduce {
    /// Its position among the requests of the connection.
    sequence: u64,

    mark: RequestMark,
    response: PendingResponse,
}

/// A request during which no other starts.
struct ExclusiveRequest {
    response: PendingResponse,
    /// A long poll must not outlive its client, nor its client's session.
    ends_with_client: bool,
    ends_with_session: bool,
    is_for_node: bool,
}

/// What ends the wait of a connection that has no complete request.
enum ConnectionEvent {
    Readable,
    /// Pending responses have finished.
    Responses,
    /// The rest of a frame has not arrived.
    PartialFrame,
    /// No request has come for [`IDLE_AFTER`].
    Silence,
}

struct ClientConnection<'a> {
    broker: &'a Arc<Broker>,
    limits: &'a ClientLimits,
    readiness: &'a Readiness,
    recorder: &'a FlightRecorder,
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
    /// The bytes sent since `ready` was last empty.
    sent_bytes: usize,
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
            limits: &broker.limits,
            readiness: &broker.readiness,
            recorder: &broker.diagnostics.requests,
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
            sent_bytes: 0,
            accounting: ResponseAccounting::default(),
            traced: Vec::new(),
            frame_began_at: None,
            activity,
            latest: None,
        }
    }

    /// Runs the requests that have arrived, sends what is ready, then waits for more.
    async fn run(&mut self) -> Result<Infallible, DisconnectReason> {
        let max_bytes = self.limits.request_max_bytes(&self.peer);
        loop {
            let muted_until = self.peer.muted.until();
            let is_paused = muted_until.is_some() || self.pending.len() >= MAX_PENDING;
            if !is_paused
                && let Some(frame) =
                    self.buffer.next_frame(max_bytes).map_err(DisconnectReason::BadFrame)?
            {
                if deferred_wakes::is_busy() {
                    rarely(|| self.send()).await?;
                    rarely(tasks::yield_now).await;
                }
                let request = self.read_header(frame)?;
                let exclusive = match self.may_start(&request) {
                    true => self.start(request, None)?,
                    false => rarely(|| self.start_in_turn(request)).await?,
                };
                if let Some(mut request) = exclusive {
                    // A produce that must first call another broker also waits for earlier ones.
                    if !self.pending.is_empty() || self.ready.bytes() > 0 {
                        rarely(|| self.await_pending()).await?;
                        rarely(|| self.send()).await?;
                    }
                    self.peer.has_next_request.store(!self.buffer.is_empty(), Ordering::Relaxed);
                    let response = poll_fn(|it| self.poll_exclusive(&mut request, it)).await?;
                    self.accounting.is_for_node = request.is_for_node;
                    self.queue_in_order(self.started - 1, response)?;
                }
                self.note_oldest();
                // Later responses must not join one that counts towards the budget of nodes.
                let is_due = self.ready.bytes() >= SEND_AT_BYTES || self.accounting.is_for_node;
                if is_due && !self.send_at_once()? {
                    rarely(|| self.send()).await?;
                }
                continue;
            }
            if !self.send_at_once()? {
                rarely(|| self.send()).await?;
            }
            if is_paused {
                rarely(|| self.pause(muted_until)).await?;
                continue;
            }
            let mut idle_at = None;
            match poll_fn(|context| self.poll_event(&mut idle_at, context)).await? {
                ConnectionEvent::Readable if !deferred_wakes::is_busy() && self.try_reserve() => {
                    self.try_read()?;
                }
                ConnectionEvent::Readable => _ = rarely(|| self.yield_and_read()).await?,
                ConnectionEvent::Responses => {}
                ConnectionEvent::PartialFrame => rarely(|| self.receive_rest()).await?,
                ConnectionEvent::Silence => {
                    let time_limit = self.limits.idle_timeout();
                    rarely(|| self.wait_while_idle(time_limit)).await?;
                }
            }
        }
    }

    fn poll_event(
        &mut self,
        idle_at: &mut Option<Deadline>,
        context: &mut Context<'_>,
    ) -> Poll<Result<ConnectionEvent, DisconnectReason>> {
        let has_pending = !self.pending.is_empty();
        if has_pending && self.poll_pending(context)?.is_ready() {
            return Poll::Ready(Ok(ConnectionEvent::Responses));
        }
        if self.has_large_empty_buffer() && self.limits.requests().is_scarce() {
            self.release_buffer();
        }
        if self.stream.poll_readable(context).map_err(DisconnectReason::Failed)?.is_ready() {
            return Poll::Ready(Ok(ConnectionEvent::Readable));
        }
        if has_pending {
            return Poll::Pending;
        }
        assert_eq!(self.started, self.responded, "a connection idles with a response to come");
        assert_eq!(self.ready.bytes(), 0, "a connection idles with unsent responses");
        if !self.buffer.is_empty() {
            return Poll::Ready(Ok(ConnectionEvent::PartialFrame));
        }
        if let Some(end) = self.revocation.poll_end(context).filter(|end| end.is_final()) {
            return Poll::Ready(Err(DisconnectReason::SessionEnded(end)));
        }
        let soon = || Deadline::new(Instant::now() + self.limits.idle_timeout().min(IDLE_AFTER));
        idle_at.get_or_insert_with(soon).poll(context).map(|()| Ok(ConnectionEvent::Silence))
    }

    /// Reads nothing until a response has finished or, without pending ones, until the client is
    /// within its quota again.
    async fn pause(&mut self, muted_until: Option<Instant>) -> Result<(), DisconnectReason> {
        let Some(until) = muted_until.filter(|_| self.pending.is_empty()) else {
            return poll_fn(|context| self.poll_pending(context)).await;
        };
        self.latest = None;
        let mut wait = ExclusiveRequest {
            response: Box::pin(async move {
                tokio::time::sleep_until(until).await;
                ResponseAction::Nothing
            }),
            ends_with_client: true,
            ends_with_session: true,
            is_for_node: false,
        };
        poll_fn(|context| self.poll_exclusive(&mut wait, context)).await.map(drop)
    }

    #[inline(always)]
    fn read_header(&mut self, frame: Bytes) -> Result<IncomingRequest, DisconnectReason> {
        self.frame_began_at = None;
        let request =
            dispatch::read_header(&self.peer, frame).map_err(DisconnectReason::BadRequest)?;
        self.has_requested = true;
        if self.activity.is_disconnected() || dispatch::is_redirected(self.readiness, &request) {
            return Err(DisconnectReason::Redirected);
        }
        Ok(request)
    }

    /// Whether [`Self::start_in_turn`] would do nothing but start the request.
    fn may_start(&self, request: &IncomingRequest) -> bool {
        self.readiness.has_fast_path()
            && (self.pending.is_empty() || request.may_overlap())
            && self.revocation.end().is_none()
            && self.session.as_ref().is_none_or(|it| !is_login(request) && !it.is_over())
    }

    /// Waits for the node and for earlier requests, checks the session, and starts a request.
    async fn start_in_turn(
        &mut self,
        request: IncomingRequest,
    ) -> Result<Option<ExclusiveRequest>, DisconnectReason> {
        if self.peer.scope == ListenerScope::All && !self.readiness.is_ready() {
            dispatch::wait_until_ready(self.broker, &request).await;
        }
        if !request.may_overlap() {
            self.await_pending().await?;
        }
        let end = self.revocation.end();
        if let Some(session) = &self.session {
            if is_login(&request)
                && session.is_renewable()
                && !end.is_some_and(SessionEnd::is_final)
            {
                return Box::pin(self.renew_login(request)).await.map(|()| None);
            }
            if session.is_over() {
                return Err(DisconnectReason::SessionExpired);
            }
        }
        if let Some(end) = end {
            return Err(DisconnectReason::SessionEnded(end));
        }
        let verdict = faults::query(self.broker, &request).await;
        self.start(request, verdict)
    }

    /// Starts a request. Returns it if the caller has to drive it.
    #[inline(always)]
    fn start(
        &mut self,
        request: IncomingRequest,
        verdict: Option<Box<Verdict>>,
    ) -> Result<Option<ExclusiveRequest>, DisconnectReason> {
        let ends_with_session = !request.may_revoke_sender();
        // With acks=0, a producer may disconnect as soon as it has sent its records.
        let ends_with_client = request.key != ApiKey::Produce;
        // Only a node gets a snapshot.
        let is_for_node = request.key == ApiKey::FetchSnapshot;
        let mark = self.recorder.begin(&self.activity, &request.context);
        self.latest = Some(mark);
        assert!(self.pending.len() < MAX_PENDING, "too many pending responses");
        let sequence = self.started;
        self.started += 1;
        let begun = match verdict {
            None => dispatch::start(self.broker, request),
            Some(verdict) => Ok(faults::start(self.broker, request, *verdict)),
        };
        let response: PendingResponse = match begun.map_err(DisconnectReason::BadRequest)? {
            StartedRequest::Done(response) if self.pending.is_empty() => {
                return self.queue_in_order(sequence, response).map(|()| None);
            }
            StartedRequest::Done(response) => Box::pin(std::future::ready(response)),
            StartedRequest::Produce(later) => later,
            StartedRequest::Other(response) => {
                let request =
                    ExclusiveRequest { response, ends_with_client, ends_with_session, is_for_node };
                return Ok(Some(request));
            }
        };
        self.pending.push_back(PendingProduce { sequence, mark, response });
        Ok(None)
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

    /// Drives a request's handler, and shows observers whether it runs or waits.
    fn poll_exclusive(
        &mut self,
        request: &mut ExclusiveRequest,
        context: &mut Context<'_>,
    ) -> Poll<Result<ResponseAction, DisconnectReason>> {
        loop {
            if request.ends_with_session
                && let Some(end) = self.revocation.poll_end(context)
            {
                return Poll::Ready(Err(DisconnectReason::SessionEnded(end)));
            }
            self.activity.set(self.latest.map(|mark| mark.at(Stage::Running)));
            if let Poll::Ready(response) = request.response.as_mut().poll(context) {
                return Poll::Ready(Ok(response));
            }
            self.activity.set(self.latest.map(|mark| mark.at(Stage::Waiting)));
            if !request.ends_with_client {
                return Poll::Pending;
            }
            if std::task::ready!(self.stream.poll_closed(context)).unwrap_or(true) {
                return Poll::Ready(Err(DisconnectReason::ByPeer));
            }
            // The next request has come and waits for its turn. It hides the end of the stream.
            request.ends_with_client = false;
            self.peer.has_next_request.store(true, Ordering::Relaxed);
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
        let (chunks, files) = match response {
            ResponseAction::SendWhole(frame, accounting) => {
                self.accounting.is_for_node |= accounting.is_for_node;
                self.ready.push_whole(frame);
                return Ok(());
            }
            ResponseAction::Send(chunks) => (chunks, Vec::new()),
            ResponseAction::SendFiles(chunks, files, accounting) => {
                self.accounting = accounting;
                (chunks, files)
            }
            ResponseAction::SendTraced(chunks, span, accounting) => {
                self.traced.push(span);
                self.accounting.mapped_bytes += accounting.mapped_bytes;
                self.accounting.is_for_node |= accounting.is_for_node;
                (chunks, Vec::new())
            }
            ResponseAction::Nothing => return Ok(()),
            ResponseAction::Close(rejection) => {
                return Err(DisconnectReason::BadRequest(rejection));
            }
        };
        self.ready.push(chunks, files);
        Ok(())
    }

    /// Publishes the longest-waiting request to observers.
    fn note_oldest(&self) {
        self.activity.set(self.pending.front().map(|oldest| oldest.mark.at(Stage::Waiting)));
    }

    /// Waits until all pending responses are queued.
    async fn await_pending(&mut self) -> Result<(), DisconnectReason> {
        while !self.pending.is_empty() {
            self.send().await?;
            poll_fn(|context| self.poll_pending(context)).await?;
        }
        Ok(())
    }

    /// Queues the oldest pending response and the finished ones after it, so that one system call
    /// sends them all.
    fn poll_pending(&mut self, context: &mut Context<'_>) -> Poll<Result<(), DisconnectReason>> {
        let mut queued = Poll::Pending;
        while let Some(oldest) = self.pending.front_mut()
            && let Poll::Ready(response) = oldest.response.as_mut().poll(context)
        {
            let sequence = oldest.sequence;
            self.pending.pop_front();
            self.note_oldest();
            self.queue_in_order(sequence, response)?;
            queued = Poll::Ready(Ok(()));
        }
        queued
    }

    /// Waits for more bytes of a frame, and reads them.
    async fn receive_rest(&mut self) -> Result<(), DisconnectReason> {
        while !self.read_once().await? && !self.read_in_bulk().await? {
            self.wait_for_rest().await?;
        }
        Ok(())
    }

    /// Briefly waits for the rest of a large frame, and reads it. Returns false if it read nothing.
    async fn read_in_bulk(&mut self) -> Result<bool, DisconnectReason> {
        let missing = self.buffer.missing_bytes(self.limits.request_max_bytes(&self.peer));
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

    async fn yield_and_read(&mut self) -> Result<bool, DisconnectReason> {
        tasks::yield_now().await;
        self.read_once().await
    }

    /// As [`Self::try_read`], after waiting for the memory.
    async fn read_once(&mut self) -> Result<bool, DisconnectReason> {
        let bytes = self.wanted_capacity();
        match self.memory.resize(bytes).await {
            true => self.try_read(),
            false => Err(DisconnectReason::OutOfMemory),
        }
    }

    fn try_reserve(&mut self) -> bool {
        let budget = self.limits.requests();
        self.buffer.grow_for_pipeline(|bytes| !budget.is_scarce() && self.memory.try_resize(bytes));
        self.memory.try_resize(self.wanted_capacity())
    }

    fn wanted_capacity(&self) -> usize {
        self.buffer.wanted_capacity(self.limits.request_max_bytes(&self.peer))
    }

    /// Reads the bytes that have arrived, into reserved memory. Returns false if there are none.
    #[inline]
    fn try_read(&mut self) -> Result<bool, DisconnectReason> {
        self.buffer.prepare_read(self.limits.request_max_bytes(&self.peer));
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

    #[cold]
    fn release_buffer(&mut self) {
        self.buffer.release();
        self.memory.try_resize(0);
    }

    /// Waits for more bytes of a frame, up to its timeout.
    async fn wait_for_rest(&mut self) -> Result<(), DisconnectReason> {
        let began_at = *self.frame_began_at.get_or_insert_with(Instant::now);
        let time_limit =
            left_of(FRAME_TIMEOUT, began_at, self.buffer.len()).min(self.limits.idle_timeout());
        let soon = time_limit.min(IDLE_AFTER);
        let ready = tokio::select! {
            biased;
            ready = task_timer::timeout_at(Instant::now() + soon, self.stream.readable()) => ready,
            end = self.revocation.ended_finally() => {
                return Err(DisconnectReason::SessionEnded(end));
            }
        };
        match ready {
            Some(ready) => ready.map_err(DisconnectReason::Failed),
            None => self.wait_while_idle(time_limit).await,
        }
    }

    /// Continues a wait for bytes that has lasted for [`IDLE_AFTER`], up to `time_limit` in total.
    async fn wait_while_idle(&mut self, time_limit: Duration) -> Result<(), DisconnectReason> {
        let time_left = time_limit.saturating_sub(IDLE_AFTER);
        if self.has_large_empty_buffer() {
            self.release_buffer();
        }
        let silence = self.permit.mark_idle(self.priority());
        let ready = tokio::select! {
            biased;
            () = silence.reported() => return Err(DisconnectReason::Displaced),
            end = self.revocation.ended_finally() => {
                return Err(DisconnectReason::SessionEnded(end));
            }
            ready = timeout(time_left, self.stream.readable()) => ready,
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

    async fn wait_writable(&mut self, time_limit: Duration) -> Result<(), DisconnectReason> {
        let time_limit = time_limit.min(self.limits.idle_timeout());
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

    /// The bytes of the finished responses that are not views of segments.
    fn unsent_heap_bytes(&self) -> usize {
        self.ready.bytes().saturating_sub(self.accounting.mapped_bytes)
    }

    /// Sends the finished responses. Returns false if that is left to [`Self::send`], because they
    /// count towards a budget or the socket is full.
    fn send_at_once(&mut self) -> Result<bool, DisconnectReason> {
        Ok(self.ready.bytes() == 0
            || (self.unsent_heap_bytes() < MIN_COUNTED_BYTES && self.try_send()?))
    }

    /// Sends the finished responses. Returns false if the socket is full.
    fn try_send(&mut self) -> Result<bool, DisconnectReason> {
        let error = loop {
            if self.ready.bytes() > 0 {
                match self.ready.try_send(&mut self.stream) {
                    Ok(0) => return Err(self.abandon_responses(DisconnectReason::ByPeer)),
                    Ok(sent) => self.sent_bytes += sent,
                    Err(error) => break error,
                }
            } else if !self.stream.has_unsent() {
                (self.sent_bytes, self.accounting) = Default::default();
                self.traced.clear();
                return Ok(true);
            } else if let Err(error) = self.stream.try_flush() {
                break error;
            }
        };
        match is_temporary(&error) {
            true => Ok(false),
            false => Err(self.abandon_responses(DisconnectReason::Failed(error))),
        }
    }

    async fn send(&mut self) -> Result<(), DisconnectReason> {
        // TLS may still hold bytes that count as sent.
        if self.ready.bytes() == 0 && self.sent_bytes == 0 {
            return Ok(());
        }
        let (bytes, evicted) = (self.unsent_heap_bytes(), Arc::new(Notify::new()));
        let budget = match self.accounting.is_for_node {
            true => self.limits.node_responses(),
            false => self.limits.responses(),
        };
        let _held = (bytes >= MIN_COUNTED_BYTES).then(|| budget.hold(bytes, &evicted));
        let began_at = Instant::now();
        while !self.try_send()? {
            let time_left = left_of(RESPONSE_TIMEOUT, began_at, self.sent_bytes);
            let holds_memory = self.ready.bytes() > 0;
            let writable = tokio::select! {
                biased;
                () = evicted.notified(), if holds_memory => Err(DisconnectReason::Evicted),
                writable = self.wait_writable(time_left) => writable,
            };
            writable.map_err(|reason| self.abandon_responses(reason))?;
        }
        Ok(())
    }

    /// After a failed send, nothing more may be sent or flushed.
    #[cold]
    fn abandon_responses(&mut self, reason: DisconnectReason) -> DisconnectReason {
        (self.ready, self.sent_bytes) = Default::default();
        reason
    }
}

fn is_login(request: &IncomingRequest) -> bool {
    matches!(request.key, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate)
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
