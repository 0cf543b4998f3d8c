//! Decisions that are appended to the metadata log and await their reply.

use std::sync::Arc;

use milena_cluster::metadata::delta::MetadataChanges;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;

use super::handle::{DecisionReply, ReplyTiming};
use super::publish_queue::{CommittedUpdate, PublishQueue};

/// Decisions that wait to be committed and, in some cases, to take effect on this node.
#[derive(Default)]
pub(super) struct PendingDecisions {
    /// The end offset of each decision's records, in log order.
    waiting: Vec<(Offset, ReplyTiming, DecisionReply)>,
    publish_queue: PublishQueue,
}

impl PendingDecisions {
    /// Publishes committed metadata through this queue from now on.
    pub(super) fn publish_to(&mut self, queue: PublishQueue) {
        self.publish_queue = queue;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Adds a decision whose records end at `end`.
    pub(super) fn push(&mut self, end: Offset, timing: ReplyTiming, reply: DecisionReply) {
        assert!(self.waiting.last().is_none_or(|(last, ..)| *last <= end), "not in log order");
        self.waiting.push((end, timing, reply));
    }

    /// Replies to the decisions below the high watermark, immediately or once `update` has taken
    /// effect. `update` is the committed image and its changes, if it is new.
    pub(super) fn commit(
        &mut self,
        high_watermark: Option<Offset>,
        update: Option<(Arc<MetadataImage>, MetadataChanges)>,
    ) {
        let count = self.waiting.partition_point(|(end, ..)| Some(*end) <= high_watermark);
        let mut responses = Vec::new();
        for (_, timing, reply) in self.waiting.drain(..count) {
            match timing {
                ReplyTiming::Committed => reply(Ok(())),
                ReplyTiming::InEffect => responses.push(reply),
            }
        }
        self.publish_queue.push(CommittedUpdate { image: update, responses });
    }

    /// Fails all decisions with NOT_CONTROLLER. The next leader may still commit them; callers that
    /// retry learn the result from it.
    pub(super) fn give_up(&mut self) {
        for (.., reply) in self.waiting.drain(..) {
            reply(Err(ErrorCode::NOT_CONTROLLER));
        }
    }
}
