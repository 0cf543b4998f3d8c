//! Requests from other members and clients that await the quorum's response.

use std::collections::BTreeMap;

use milena_cluster::quorum::{CorrelationId, QuorumResponse};
use tokio::sync::oneshot;

/// The number of pending calls at which abandoned ones are removed.
const CLEAN_UP_AT: usize = 256;

#[derive(Default)]
pub(super) struct PendingCalls {
    count: u64,
    waiting: BTreeMap<CorrelationId, oneshot::Sender<QuorumResponse>>,
}

impl PendingCalls {
    /// Adds a call and returns the correlation id of its response.
    pub(super) fn open(&mut self, reply: oneshot::Sender<QuorumResponse>) -> CorrelationId {
        if self.waiting.len() >= CLEAN_UP_AT {
            self.waiting.retain(|_, reply| !reply.is_closed());
        }
        self.count += 1;
        let correlation = CorrelationId(self.count);
        self.waiting.insert(correlation, reply);
        correlation
    }

    /// Ends a call as if this node were down.
    pub(super) fn reject(&mut self, correlation: CorrelationId) {
        self.waiting.remove(&correlation);
    }

    pub(super) fn respond(&mut self, correlation: CorrelationId, response: QuorumResponse) {
        if let Some(reply) = self.waiting.remove(&correlation) {
            // The caller may have stopped waiting.
            let _ = reply.send(response);
        }
    }
}
