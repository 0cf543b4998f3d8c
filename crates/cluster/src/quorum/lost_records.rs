//! A voter whose log may have lost records. A majority that includes it need not hold every
//! committed record, and it may have forgotten its vote.
//!
//! It votes, even for itself, only after every other voter has reported its log end in a Vote or
//! Fetch request, and only for a log that is as up to date as all of these. A majority of complete
//! voters can elect a leader without it. It leaves this state when it has caught up with a leader
//! or is elected. A node that finds an empty disk cannot know that it had a log: see `catch_up.rs`.

use milena_protocol::ids::{LeaderEpoch, NodeId};

use super::incomplete::IncompleteVoter;
use super::machine::QuorumParticipant;
use super::message::QuorumRequest;
use super::roles::QuorumRole;
use super::rules::{LogEnd, QuorumRules};

impl<R: QuorumRules> QuorumParticipant<R> {
    /// Whether its log may lack records that it had before its start.
    pub fn is_incomplete(&self) -> bool {
        self.incomplete.is_some()
    }

    /// The other voters whose logs have to be known before this member votes.
    fn other_voters(&self, incomplete: &IncompleteVoter) -> Vec<NodeId> {
        let mut voters = incomplete.former_voters.clone();
        if voters.is_empty() {
            voters.extend(self.voters().ids());
        }
        voters.retain(|id| *id != self.me.key.id);
        voters
    }

    /// Notes the log end in a request of another voter.
    pub(super) fn note_log_end(&mut self, request: &QuorumRequest) {
        let Some(incomplete) = &self.incomplete else { return };
        let (id, epoch, log_end) = match request {
            QuorumRequest::Vote(it) => (it.candidate.id, it.epoch, (it.last_epoch, it.end_offset)),
            QuorumRequest::Fetch(it) => (it.replica.id, it.epoch, (it.last_epoch, it.fetch_offset)),
            _ => return,
        };
        let is_voter = self.other_voters(incomplete).contains(&id);
        if let Some(incomplete) = self.incomplete.as_mut().filter(|_| is_voter) {
            let known = incomplete.log_ends.get(&id).copied();
            if known.is_none() {
                incomplete.voted_up_to = incomplete.voted_up_to.max(epoch);
            }
            // Requests may be reordered, so keep the maximum. A log only shrinks by truncation, and
            // the leader that caused it has a more recent log.
            incomplete.log_ends.insert(id, known.map_or(log_end, |known| known.max(log_end)));
        }
    }

    /// Whether this member may help to elect a candidate with this log in this epoch.
    pub(super) fn may_support(&self, candidate: LogEnd, epoch: LeaderEpoch) -> bool {
        let Some(incomplete) = self.incomplete.as_ref().filter(|_| R::distrusts_incomplete_log())
        else {
            return true;
        };
        let is_covered = |id: &NodeId| {
            incomplete.log_ends.get(id).is_some_and(|end| R::is_up_to_date(candidate, *end))
        };
        epoch > incomplete.voted_up_to && self.other_voters(incomplete).iter().all(is_covered)
    }

    pub(super) fn conclude_incomplete(&mut self) {
        if self.is_incomplete()
            && (self.has_caught_up() || matches!(self.role, QuorumRole::Leader(_)))
        {
            self.incomplete = None;
        }
    }
}
