//! The requests of one connection that have started and have no response yet.
//!
//! Each request gets a sequence number, and responses reach the writer only in that order.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use milena_runtime::request::ResponseAction;

use super::writer::{ResponseWriter, SendMarks};
use crate::diagnostics::flight_recorder::{ConnectionActivity, RequestMark, Stage};
use crate::network::disconnect::DisconnectReason;

/// The maximum number of in-flight produces per connection; beyond it, no request is read.
const MAX_PENDING: usize = 64;

pub(super) type PendingResponse = Pin<Box<dyn Future<Output = ResponseAction> + Send>>;

/// A produce that has started and awaits its response.
struct PendingProduce {
    /// Its position among the requests of the connection.
    sequence: u64,
    mark: RequestMark,
    response: PendingResponse,
}

pub(super) struct ResponseOrder {
    /// Produces that wait for their acknowledgement, oldest first.
    pending: VecDeque<PendingProduce>,
    /// The numbers of requests that have started, and whose responses have been queued.
    started: u64,
    responded: u64,
    /// The connection's activity, as visible to observers.
    activity: Arc<ConnectionActivity>,
    /// The most recently started request.
    latest: Option<RequestMark>,
}

impl ResponseOrder {
    pub(super) fn new(activity: Arc<ConnectionActivity>) -> Self {
        Self { pending: VecDeque::new(), started: 0, responded: 0, activity, latest: None }
    }

    #[inline]
    pub(super) fn activity(&self) -> &ConnectionActivity {
        &self.activity
    }

    #[inline]
    pub(super) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Whether a pending response must finish before another request starts.
    #[inline]
    pub(super) fn is_full(&self) -> bool {
        self.pending.len() >= MAX_PENDING
    }

    /// Whether the response of every request has been queued.
    #[inline]
    pub(super) fn is_idle(&self) -> bool {
        self.started == self.responded
    }

    /// Notes that a request starts. [`Self::queue_latest`] or [`Self::defer_latest`] must follow.
    #[inline]
    pub(super) fn begin(&mut self, mark: RequestMark) {
        assert!(!self.is_full(), "too many pending responses");
        self.latest = Some(mark);
        self.started += 1;
    }

    /// Queues the response of the latest request. No response may be pending.
    #[inline]
    pub(super) fn queue_latest(
        &mut self,
        writer: &mut ResponseWriter,
        response: ResponseAction,
    ) -> Result<(), DisconnectReason> {
        self.note_response(self.started - 1);
        writer.queue(response)
    }

    /// Lets the response of the latest request finish while later requests start.
    #[inline]
    pub(super) fn defer_latest(&mut self, mark: RequestMark, response: PendingResponse) {
        self.pending.push_back(PendingProduce { sequence: self.started - 1, mark, response });
    }

    /// Queues the oldest pending response and the finished ones after it, so that one system call
    /// sends them all.
    pub(super) fn poll_pending(
        &mut self,
        writer: &mut ResponseWriter,
        context: &mut Context<'_>,
    ) -> Poll<Result<(), DisconnectReason>> {
        let mut queued = Poll::Pending;
        while let Some(oldest) = self.pending.front_mut()
            && let Poll::Ready(response) = oldest.response.as_mut().poll(context)
        {
            let sequence = oldest.sequence;
            self.pending.pop_front();
            self.publish_oldest();
            self.note_response(sequence);
            writer.queue(response)?;
            queued = Poll::Ready(Ok(()));
        }
        queued
    }

    #[inline]
    fn note_response(&mut self, sequence: u64) {
        assert_eq!(sequence, self.responded, "a response is out of order");
        self.responded += 1;
    }

    /// Publishes the longest-waiting request to observers.
    pub(super) fn publish_oldest(&self) {
        self.activity.set(self.oldest_mark());
    }

    /// Publishes the latest request and its stage to observers.
    #[inline]
    pub(super) fn publish_latest(&self, stage: Stage) {
        self.activity.set(self.latest.map(|mark| mark.at(stage)));
    }

    /// Keeps observers from taking the next wait for a part of the latest request.
    pub(super) fn forget_latest(&mut self) {
        self.latest = None;
    }

    pub(super) fn send_marks(&self) -> SendMarks<'_> {
        let during = self.latest.map(|mark| mark.at(Stage::Sending));
        SendMarks { activity: &self.activity, during, after: self.oldest_mark() }
    }

    #[inline]
    fn oldest_mark(&self) -> Option<RequestMark> {
        self.pending.front().map(|oldest| oldest.mark.at(Stage::Waiting))
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use bytes::Bytes;

    use super::*;

    #[test]
    fn a_finished_response_waits_for_an_earlier_one() {
        let mut order = ResponseOrder::new(Arc::default());
        let (mut writer, mark) = (ResponseWriter::default(), RequestMark::default());
        let (finish, first) = tokio::sync::oneshot::channel::<ResponseAction>();
        let second = ResponseAction::Send(vec![Bytes::from_static(b"second")]);
        order.begin(mark);
        order.defer_latest(mark, Box::pin(async move { first.await.unwrap() }));
        order.begin(mark);
        order.defer_latest(mark, Box::pin(std::future::ready(second)));

        let mut context = Context::from_waker(Waker::noop());
        assert!(order.poll_pending(&mut writer, &mut context).is_pending());
        assert!(!writer.has_unsent());
        finish.send(ResponseAction::Nothing).unwrap();
        assert!(order.poll_pending(&mut writer, &mut context).is_ready());
        assert!(order.is_idle() && writer.has_unsent());
    }
}
