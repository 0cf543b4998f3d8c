//! Sends the finished responses of one connection, and counts those that wait towards a budget.

use std::sync::Arc;
use std::time::Duration;

use milena_runtime::limits::ClientLimits;
use milena_runtime::limits::response_budget::MIN_COUNTED_BYTES;
use milena_runtime::request::{ResponseAccounting, ResponseAction};
use milena_runtime::telemetry::otlp::span::OpenSpan;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::socket::ClientSocket;
use super::transfer_time::left_of;
use crate::client_stream::is_temporary;
use crate::diagnostics::flight_recorder::{ConnectionActivity, RequestMark};
use crate::network::disconnect::DisconnectReason;
use crate::network::outbox::Outbox;

/// Finished responses are sent once they reach this size, or when no complete request is left to
/// run.
const SEND_AT_BYTES: usize = 64 * 1024;
/// How long a client may take to receive its responses, plus time for their bytes.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

/// The write half of a connection.
#[derive(Default)]
pub(super) struct ResponseWriter {
    /// Responses that are finished but not yet sent.
    ready: Outbox,
    /// The bytes sent since `ready` was last empty.
    sent_bytes: usize,
    /// How the responses in `ready` count towards the budgets. They include at most one fetch.
    accounting: ResponseAccounting,
    /// The spans of the requests whose responses are in `ready`.
    traced: Vec<OpenSpan>,
}

/// What observers see during a wait for a full socket, and after it.
pub(super) struct SendMarks<'a> {
    pub(super) activity: &'a ConnectionActivity,
    pub(super) during: Option<RequestMark>,
    pub(super) after: Option<RequestMark>,
}

impl ResponseWriter {
    #[inline]
    pub(super) fn has_unsent(&self) -> bool {
        self.ready.bytes() > 0
    }

    /// Whether the finished responses must be sent before another request starts.
    #[inline]
    pub(super) fn is_due(&self) -> bool {
        // Later responses must not join one that counts towards the budget of nodes.
        self.ready.bytes() >= SEND_AT_BYTES || self.accounting.is_for_node
    }

    /// Selects the budget of the next response. All earlier ones must have been sent.
    #[inline]
    pub(super) fn set_for_node(&mut self, is_for_node: bool) {
        assert!(!self.has_unsent(), "earlier responses would change their budget");
        self.accounting.is_for_node = is_for_node;
    }

    pub(super) fn queue(&mut self, response: ResponseAction) -> Result<(), DisconnectReason> {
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

    /// The bytes of the finished responses that are not views of segments.
    fn unsent_heap_bytes(&self) -> usize {
        self.ready.bytes().saturating_sub(self.accounting.mapped_bytes)
    }

    /// Sends the finished responses. Returns false if that is left to [`Self::send`], because they
    /// count towards a budget or the socket is full.
    pub(super) fn send_at_once(
        &mut self,
        socket: &mut ClientSocket,
    ) -> Result<bool, DisconnectReason> {
        Ok(self.ready.bytes() == 0
            || (self.unsent_heap_bytes() < MIN_COUNTED_BYTES && self.try_send(socket)?))
    }

    /// Sends the finished responses. Returns false if the socket is full.
    fn try_send(&mut self, socket: &mut ClientSocket) -> Result<bool, DisconnectReason> {
        let error = loop {
            if self.ready.bytes() > 0 {
                match self.ready.try_send(&mut socket.stream, &mut socket.pins) {
                    Ok(0) => return Err(self.abandon_responses(DisconnectReason::ByPeer)),
                    Ok(sent) => self.sent_bytes += sent,
                    Err(error) => break error,
                }
            } else if !socket.stream.has_unsent() {
                (self.sent_bytes, self.accounting) = Default::default();
                self.traced.clear();
                return Ok(true);
            } else if let Err(error) = socket.stream.try_flush() {
                break error;
            }
        };
        match is_temporary(&error) {
            true => Ok(false),
            false => Err(self.abandon_responses(DisconnectReason::Failed(error))),
        }
    }

    /// Sends the finished responses, and waits for the client to read them if necessary.
    pub(super) async fn send(
        &mut self,
        socket: &mut ClientSocket,
        limits: &ClientLimits,
        marks: SendMarks<'_>,
    ) -> Result<(), DisconnectReason> {
        // TLS may still hold bytes that count as sent.
        if self.ready.bytes() == 0 && self.sent_bytes == 0 {
            return Ok(());
        }
        let (bytes, evicted) = (self.unsent_heap_bytes(), Arc::new(Notify::new()));
        let budget = match self.accounting.is_for_node {
            true => limits.node_responses(),
            false => limits.responses(),
        };
        let _held = (bytes >= MIN_COUNTED_BYTES).then(|| budget.hold(bytes, &evicted));
        let began_at = Instant::now();
        while !self.try_send(socket)? {
            let time_left =
                left_of(RESPONSE_TIMEOUT, began_at, self.sent_bytes).min(limits.idle_timeout());
            let holds_memory = self.ready.bytes() > 0;
            let writable = tokio::select! {
                biased;
                () = evicted.notified(), if holds_memory => Err(DisconnectReason::Evicted),
                writable = wait_writable(socket, time_left, &marks) => writable,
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

async fn wait_writable(
    socket: &mut ClientSocket,
    time_limit: Duration,
    marks: &SendMarks<'_>,
) -> Result<(), DisconnectReason> {
    marks.activity.set(marks.during);
    let ready = tokio::select! {
        biased;
        end = socket.revocation.ended() => return Err(DisconnectReason::SessionEnded(end)),
        ready = timeout(time_limit, socket.stream.writable()) => ready,
    };
    marks.activity.set(marks.after);
    match ready {
        Ok(ready) => ready.map_err(DisconnectReason::Failed),
        Err(_) => Err(DisconnectReason::UnreadResponses),
    }
}
