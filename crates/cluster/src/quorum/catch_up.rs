//! A member that started on an empty disk does not vote until it has caught up.
//!
//! It may be a voter that lost its disk, and with it records that it had acknowledged. Its vote
//! could then elect a candidate without these records. Statically configured voters have no
//! directory id to distinguish the new disk from the old one. There are two exceptions, without
//! which no leader could be elected:
//!
//! - A new cluster: every log that the member has seen is empty. A static voter stands only after
//!   all have granted its pre-vote, because a silent one may have the last copy of the records.
//! - The member has seen the logs of all other voters in their vote requests, and the candidate's
//!   is the most recent one, so it has every committed record that still exists.

use milena_protocol::ids::{NodeId, Offset, Uuid};

use super::input::QuorumOutput;
use super::machine::QuorumParticipant;
use super::message::VoteRequest;
use super::rules::{LogEnd, QuorumRules};
use super::state::QuorumState;

impl<R: QuorumRules> QuorumParticipant<R> {
    pub(super) fn note_candidate_log(&mut self, request: &VoteRequest) {
        let id = request.candidate.id;
        if self.state.is_catching_up && id != self.me.key.id && self.voters().voter(id).is_some() {
            self.candidate_logs.insert(id, (request.last_epoch, request.end_offset));
        }
    }

    /// Whether this member may help to elect a candidate, which may be itself, with this log.
    pub(super) fn may_elect(&self, candidate: LogEnd) -> bool {
        if !R::withholds_vote(self.state.is_catching_up) {
            return true;
        }
        let logs = &self.candidate_logs;
        let is_seen = |id: NodeId| id == self.me.key.id || logs.contains_key(&id);
        let has_seen_all = !self.voters().is_empty() && self.voters().ids().all(is_seen);
        let is_most_recent = logs.values().all(|log| log.1 == Offset::ZERO || candidate >= *log);
        is_most_recent && (candidate.1 == Offset::ZERO || has_seen_all)
    }

    /// The number of granted pre-votes, with its own, that lets this member start an election.
    pub(super) fn needed_pre_votes(&self) -> usize {
        // Also after a vote in the first election, because it may have been down since.
        let is_empty = self.log.log_end().1 == Offset::ZERO;
        // A voter with a directory id cannot vote from another disk.
        let is_static = self.voters().iter().any(|voter| voter.key.directory_id == Uuid::ZERO);
        let voters = self.voters().len();
        if R::withholds_vote(is_empty && is_static) { voters } else { R::majority(voters) }
    }

    /// Whether all committed records are on stable storage here. Until a leader has committed in
    /// its own epoch, its high watermark can be too low.
    pub(super) fn has_caught_up(&self) -> bool {
        self.leader_high_watermark.is_some_and(|end| {
            (self.log.start()..=self.log.flushed()).contains(&end)
                && self.log.epoch_before(end) == self.epoch()
        })
    }

    pub(super) fn conclude_catch_up(&mut self, outputs: &mut Vec<QuorumOutput>) {
        if self.state.is_catching_up && self.has_caught_up() {
            self.persist(QuorumState { is_catching_up: false, ..self.state.clone() }, outputs);
        }
    }
}
