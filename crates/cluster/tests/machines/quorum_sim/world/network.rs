//! Messages in flight, and requests that nodes are handling.

use milena_cluster::quorum::{
    CorrelationId, QuorumEnvelope, QuorumFetchResult, QuorumInput, QuorumMessage, QuorumRequest,
    QuorumRules, ResponseBody,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;

use super::{Call, Event, LATE, World};
use crate::quorum_sim::checks::Violation;

/// Lost messages whose sender learns of the broken connection, per thousand.
const TOLD: u64 = 500;

impl<R: QuorumRules> World<R> {
    pub(super) fn send(
        &mut self,
        from: NodeId,
        to: NodeId,
        requested_as: NodeId,
        envelope: &QuorumEnvelope,
    ) {
        let plan = &self.plan;
        let (loss, doubled, late, delay) = if self.is_calm {
            (0, 0, 0, 5)
        } else {
            (plan.loss, plan.doubled, plan.late, plan.delay)
        };
        if self.cut.contains(&(from, to)) || self.rng.chance(loss) {
            return self.break_connection(from, requested_as, envelope);
        }
        let copies = 1 + u64::from(self.rng.chance(doubled));
        for _ in 0..copies {
            let longest = if self.rng.chance(late) { LATE } else { delay };
            let delay = self.rng.within(1, longest);
            let (from, envelope) = (Some(from), envelope.clone());
            self.at(delay, Event::Deliver { to, from, requested_as, envelope });
        }
    }

    /// Sometimes reports a broken connection to the sender: that no response will come and, rightly
    /// or wrongly, that the peer has stopped.
    fn break_connection(&mut self, node: NodeId, peer: NodeId, envelope: &QuorumEnvelope) {
        let is_notified =
            matches!(envelope.message, QuorumMessage::Request(_)) && self.rng.chance(TOLD);
        if !is_notified {
            return;
        }
        let delay = self.rng.within(1, self.plan.delay);
        let is_gone = self.rng.chance(TOLD);
        let correlation = envelope.correlation;
        self.at(delay, Event::Broken { node, peer, correlation, is_gone });
    }

    pub(super) fn deliver(
        &mut self,
        to: NodeId,
        from: Option<NodeId>,
        requested_as: NodeId,
        mut envelope: QuorumEnvelope,
    ) -> Result<(), Violation> {
        match &envelope.message {
            QuorumMessage::Request(request) => {
                let vote = match request {
                    QuorumRequest::Vote(vote) if !vote.pre_vote => {
                        Some((vote.epoch, vote.candidate))
                    }
                    _ => None,
                };
                let correlation = envelope.correlation;
                self.call_count += 1;
                envelope.correlation = CorrelationId(self.call_count);
                let call = Call { requester: from, requested_as, correlation, vote };
                self.calls.insert(self.call_count, call);
                envelope.peer = from.unwrap_or(NodeId::NONE);
            }
            QuorumMessage::Response(_) => envelope.peer = requested_as,
        }
        self.step(to, QuorumInput::Receive(envelope))
    }

    pub(super) fn respond(
        &mut self,
        node: NodeId,
        envelope: QuorumEnvelope,
    ) -> Result<(), Violation> {
        let QuorumMessage::Response(response) = &envelope.message else {
            return Ok(());
        };
        let Some(call) = self.calls.remove(&envelope.correlation.0) else {
            return Err(format!("{node} answers an unknown request"));
        };
        if let (ResponseBody::Vote { granted: true }, Some((epoch, candidate))) =
            (&response.body, call.vote)
        {
            self.checks.votes(node, epoch, candidate, &self.nodes[&node].disk.state)?;
        }
        let is_done = response.error == ErrorCode::NONE;
        match &response.body {
            ResponseBody::AddVoter if is_done => self.meet("voter added"),
            ResponseBody::RemoveVoter if is_done => self.meet("voter removed"),
            ResponseBody::Fetch(QuorumFetchResult::Diverging { .. }) => self.meet("diverging"),
            _ => {}
        }
        if let Some(requester) = call.requester {
            let envelope = QuorumEnvelope { correlation: call.correlation, ..envelope };
            self.send(node, requester, call.requested_as, &envelope);
        }
        Ok(())
    }
}
