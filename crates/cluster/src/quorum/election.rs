//! Elections: pre-votes, votes, and the start and end of an epoch (KIP-595, KIP-996).
//!
//! A voter that loses its leader first sends pre-votes. It raises the epoch only if a majority
//! would vote for it, so a voter that was cut off does not disturb the leader when it reconnects.
//! A static voter with an empty log needs all voters: see `catch_up.rs`.

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};

use super::follower::{FollowedLeader, QuorumFollower, QuorumObserver};
use super::input::QuorumOutput;
use super::machine::{QuorumParticipant, RequestOrigin};
use super::message::{
    BeginQuorumEpochRequest, EndQuorumEpochRequest, QuorumRequest, QuorumResponse, ResponseBody,
    VoteRequest,
};
use super::roles::{QuorumRole, ResignedLeader, UnattachedVoter, VoteTally};
use super::rules::QuorumRules;
use super::state::QuorumState;
use crate::time::ClockReading;

/// The epoch that an election is for: a pre-vote names the one before it.
fn election_epoch(named: LeaderEpoch, is_pre_vote: bool) -> LeaderEpoch {
    LeaderEpoch(named.0.saturating_add(i32::from(is_pre_vote)))
}

impl<R: QuorumRules> QuorumParticipant<R> {
    pub(super) fn start_pre_vote(&mut self, now: ClockReading, outputs: &mut Vec<QuorumOutput>) {
        if self.epoch() == LeaderEpoch(i32::MAX) {
            // The epoch cannot be raised any further.
            self.role = QuorumRole::default();
            return;
        }
        let may_stand = matches!(
            self.role,
            QuorumRole::Unattached(_) | QuorumRole::Follower(_) | QuorumRole::Resigned(_)
        );
        assert!(may_stand, "a {} cannot start an election", self.role.name());
        self.role = QuorumRole::Prospective(self.tally(now));
        self.request_votes(now, outputs);
    }

    fn tally(&self, now: ClockReading) -> VoteTally {
        let me = self.me.key.id;
        let others = self.voters().ids().filter(|id| *id != me);
        let deadline = now.instant.plus(self.timing.election_timeout);
        VoteTally::new(self.is_voter().then_some(me), others, now.instant, deadline)
    }

    /// Sends a vote request to each voter that is due one, and ends the election once it is
    /// decided.
    pub(super) fn request_votes(&mut self, now: ClockReading, outputs: &mut Vec<QuorumOutput>) {
        let (due, pre_vote) = match &self.role {
            QuorumRole::Prospective(tally) => (tally.due(now.instant), true),
            QuorumRole::Candidate(tally) => (tally.due(now.instant), false),
            _ => return,
        };
        let (last_epoch, end_offset) = self.log.log_end();
        for id in due {
            let Some(voter) = self.voters().voter(id).map(|voter| voter.key) else {
                continue;
            };
            let request = VoteRequest {
                voter,
                candidate: self.me.key,
                epoch: self.epoch(),
                last_epoch,
                end_offset,
                pre_vote,
            };
            let correlation = self.send(id, QuorumRequest::Vote(request), outputs);
            let repeat_at = now.instant.plus(self.timing.request_timeout);
            if let Some(tally) = self.tally_mut() {
                tally.record_request(id, correlation, repeat_at);
            }
        }
        self.conclude_election(now, outputs);
    }

    pub(super) fn tally_mut(&mut self) -> Option<&mut VoteTally> {
        match &mut self.role {
            QuorumRole::Prospective(tally) | QuorumRole::Candidate(tally) => Some(tally),
            _ => None,
        }
    }

    fn conclude_election(&mut self, now: ClockReading, outputs: &mut Vec<QuorumOutput>) {
        let voters = self.voters().len();
        let is_pre_vote = matches!(self.role, QuorumRole::Prospective(_));
        let may_win =
            self.may_support(self.log.log_end(), election_epoch(self.epoch(), is_pre_vote));
        let needed = if is_pre_vote { self.needed_pre_votes() } else { R::majority(voters) };
        let Some(tally) = self.tally_mut() else {
            return;
        };
        let is_won = may_win && tally.granted_count() >= needed;
        // Two of three voters that became candidates simultaneously have rejected each other. If
        // the third is down, neither can win, so the election ends before its timeout. A pre-vote
        // continues, because a voter that rejects it may grant a later request.
        let is_split = !is_pre_vote && tally.attainable_count() < R::majority(voters);
        let is_lost = tally.rejected_count() > voters.saturating_sub(R::majority(voters))
            || is_split
            || tally.deadline <= now.instant;
        if !is_won && !is_lost {
            return;
        }
        match std::mem::take(&mut self.role) {
            QuorumRole::Prospective(_) if is_won && self.may_elect(self.log.log_end()) => {
                self.start_election(now, outputs)
            }
            QuorumRole::Candidate(tally) if is_won => {
                self.become_leader(now, tally.granting_voters(), outputs);
            }
            _ => self.abandon_election(now),
        }
    }

    /// Persists the higher epoch and the vote for itself, then requests votes.
    fn start_election(&mut self, now: ClockReading, outputs: &mut Vec<QuorumOutput>) {
        let me = self.me.key;
        let state = QuorumState {
            leader_id: NodeId::NONE,
            leader_epoch: LeaderEpoch(self.epoch().0.saturating_add(1)),
            voted_id: me.id,
            voted_directory_id: me.directory_id,
            is_catching_up: false,
        };
        assert!(state.leader_epoch > self.epoch(), "an election in an epoch that has begun");
        self.persist(state, outputs);
        self.role = QuorumRole::Candidate(self.tally(now));
        self.request_votes(now, outputs);
    }

    /// Ends a lost election: the voter follows the leader that it knew, or waits for the next
    /// election.
    fn abandon_election(&mut self, now: ClockReading) {
        let leader = self.state.leader_id;
        self.role = if leader.0 >= 0 && leader != self.me.key.id {
            let following = FollowedLeader::new(leader, Vec::new(), now.instant);
            QuorumRole::Follower(QuorumFollower::new(following, self.fetch_deadline(now)))
        } else {
            QuorumRole::Unattached(UnattachedVoter::waiting(self.retry_deadline(now)))
        };
    }

    pub(super) fn on_vote(
        &mut self,
        now: ClockReading,
        caller: RequestOrigin,
        request: VoteRequest,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        let rejected = ResponseBody::Vote { granted: false };
        if !R::is_addressee(&request.voter, &self.me.key) {
            self.respond(caller, ErrorCode::INVALID_VOTER_KEY, rejected, outputs);
            return;
        }
        self.note_candidate_log(&request);
        if request.epoch < self.epoch() {
            self.respond(caller, ErrorCode::FENCED_LEADER_EPOCH, rejected, outputs);
            return;
        }
        if request.epoch > self.epoch() {
            self.enter_epoch(now, request.epoch, None, outputs);
        }
        let granted = self.grants(&request);
        if granted && !request.pre_vote {
            self.vote(now, &request, outputs);
        }
        self.respond(caller, ErrorCode::NONE, ResponseBody::Vote { granted }, outputs);
    }

    fn grants(&self, request: &VoteRequest) -> bool {
        let candidate = (request.last_epoch, request.end_offset);
        if !R::is_up_to_date(candidate, self.log.log_end())
            || !self.may_elect(candidate)
            || !self.may_support(candidate, election_epoch(request.epoch, request.pre_vote))
        {
            return false;
        }
        let is_free = self.state.leader_id.0 < 0
            && (self.state.voted_id.0 < 0 || self.has_voted_for(request));
        match &self.role {
            QuorumRole::Leader(_) => false,
            // A follower that is in contact with its leader rejects pre-votes.
            QuorumRole::Follower(follower) => request.pre_vote && !follower.has_fetched,
            QuorumRole::Observer(observer) if observer.following().is_some() => false,
            QuorumRole::Candidate(_) | QuorumRole::Resigned(_) => request.pre_vote,
            QuorumRole::Unattached(_) | QuorumRole::Prospective(_) | QuorumRole::Observer(_) => {
                request.pre_vote || is_free
            }
        }
    }

    fn has_voted_for(&self, request: &VoteRequest) -> bool {
        self.state.voted_id == request.candidate.id
            && self.state.voted_directory_id == request.candidate.directory_id
    }

    /// Persists the vote before the response is sent.
    fn vote(&mut self, now: ClockReading, request: &VoteRequest, outputs: &mut Vec<QuorumOutput>) {
        assert_eq!(request.epoch, self.epoch(), "a vote for another epoch");
        assert!(self.state.leader_id.0 < 0, "a vote in an epoch that has a leader");
        let state = QuorumState {
            voted_id: request.candidate.id,
            voted_directory_id: request.candidate.directory_id,
            // A vote for an empty log founds the cluster: there is nothing to catch up with.
            is_catching_up: self.state.is_catching_up && request.end_offset > Offset::ZERO,
            ..self.state.clone()
        };
        self.persist(state, outputs);
        if self.is_electable() {
            let election_deadline = self.election_deadline(now);
            self.role = QuorumRole::Unattached(UnattachedVoter::waiting(election_deadline));
        }
    }

    pub(super) fn on_vote_response(
        &mut self,
        now: ClockReading,
        caller: RequestOrigin,
        granted: bool,
        response: QuorumResponse,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        let awaited = self.tally_mut().and_then(|tally| tally.awaited(caller.peer));
        if !awaited.is_some_and(|awaited| R::is_response(awaited, caller.correlation)) {
            return;
        }
        if self.update_epoch_and_leader(now, &response, outputs) {
            return;
        }
        // A pre-vote response reflects the voter's contact with the leader at that moment. Stale
        // grants from different moments could add up to a majority and depose a leader that a
        // majority follows, so a pre-vote is repeated until it is decided. A vote is final and
        // requested only once.
        let is_pre_vote = matches!(self.role, QuorumRole::Prospective(_));
        let again_at = is_pre_vote.then(|| now.instant.plus(self.timing.pre_vote_retry_backoff()));
        if let Some(tally) = self.tally_mut() {
            let is_granted = granted && response.error == ErrorCode::NONE;
            tally.respond(caller.peer, is_granted, again_at);
        }
        self.conclude_election(now, outputs);
    }

    pub(super) fn on_begin_quorum_epoch(
        &mut self,
        now: ClockReading,
        caller: RequestOrigin,
        request: BeginQuorumEpochRequest,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        let error = if request.epoch < self.epoch() {
            ErrorCode::FENCED_LEADER_EPOCH
        } else if !request.voter.matches(&self.me.key) || request.leader == self.me.key.id {
            ErrorCode::INVALID_VOTER_KEY
        } else if request.leader.0 < 0 {
            ErrorCode::INVALID_REQUEST
        } else {
            self.follow(now, request, outputs)
        };
        self.respond(caller, error, ResponseBody::BeginQuorumEpoch, outputs);
    }

    /// Follows the new leader, unless this member already does.
    fn follow(
        &mut self,
        now: ClockReading,
        request: BeginQuorumEpochRequest,
        outputs: &mut Vec<QuorumOutput>,
    ) -> ErrorCode {
        if let Some(key) = self.voters().voter(request.leader).map(|voter| voter.key) {
            self.locate(now, key, request.endpoints.clone());
        }
        if request.epoch == self.epoch() {
            let known = self.state.leader_id;
            if known.0 >= 0 && known != request.leader {
                // An epoch has one leader, and this member knows another one.
                return ErrorCode::INVALID_REQUEST;
            }
            if self.leader() == Some(request.leader) {
                return ErrorCode::NONE;
            }
        }
        let leader = Some((request.leader, request.endpoints));
        self.enter_epoch(now, request.epoch, leader, outputs);
        ErrorCode::NONE
    }

    /// Handles a voter's response, which acknowledges this leader's epoch or reports a later one.
    pub(super) fn on_begin_quorum_epoch_response(
        &mut self,
        now: ClockReading,
        caller: RequestOrigin,
        response: QuorumResponse,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        let QuorumRole::Leader(leader) = &mut self.role else {
            return;
        };
        let awaited = leader.pending_epoch_notices.get(&caller.peer).copied();
        if awaited.is_some_and(|awaited| R::is_response(awaited, caller.correlation)) {
            leader.pending_epoch_notices.remove(&caller.peer);
            self.update_epoch_and_leader(now, &response, outputs);
        }
    }

    /// Handles the leader's resignation. Its preferred successors start elections in the order that
    /// it gave.
    pub(super) fn on_end_quorum_epoch(
        &mut self,
        now: ClockReading,
        caller: RequestOrigin,
        request: &EndQuorumEpochRequest,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        let error = if request.epoch < self.epoch() {
            ErrorCode::FENCED_LEADER_EPOCH
        } else {
            if request.epoch > self.epoch() {
                self.enter_epoch(now, request.epoch, None, outputs);
            }
            self.lose_leader(now, &request.preferred.iter().map(|key| key.id).collect::<Vec<_>>());
            ErrorCode::NONE
        };
        self.respond(caller, error, ResponseBody::EndQuorumEpoch, outputs);
    }

    /// Schedules an election because the leader of this epoch resigned or restarted, and cannot
    /// lead the same epoch again.
    pub(super) fn lose_leader(&mut self, now: ClockReading, preferred: &[NodeId]) {
        match &self.role {
            QuorumRole::Follower(_) | QuorumRole::Unattached(_) => {
                let place = preferred.iter().position(|id| *id == self.me.key.id);
                let election_deadline = match place.and_then(|place| u32::try_from(place).ok()) {
                    Some(place) => now.instant.plus(self.timing.slot() * place),
                    None => self.retry_deadline(now),
                };
                self.role = QuorumRole::Unattached(UnattachedVoter::waiting(election_deadline));
            }
            QuorumRole::Observer(_) => {
                self.role = QuorumRole::Observer(QuorumObserver::seeking(now.instant))
            }
            _ => {}
        }
    }

    /// Resigns and notifies the other voters so that they elect a successor.
    pub(super) fn resign(&mut self, now: ClockReading, outputs: &mut Vec<QuorumOutput>) {
        let election_deadline = self.election_deadline(now);
        let QuorumRole::Leader(leader) = &self.role else {
            return;
        };
        let preferred = leader.successors();
        let leader = std::mem::take(&mut self.role);
        self.role = QuorumRole::Resigned(ResignedLeader {
            election_deadline,
            unacknowledged: Default::default(),
            seeking: None,
        });
        self.leave_role(leader, outputs);
        let mut unacknowledged = std::collections::BTreeMap::new();
        for successor in preferred.clone() {
            let request = EndQuorumEpochRequest {
                leader: self.me.key.id,
                epoch: self.epoch(),
                preferred: preferred.clone(),
            };
            let correlation =
                self.send(successor.id, QuorumRequest::EndQuorumEpoch(request), outputs);
            unacknowledged.insert(successor.id, correlation);
        }
        self.role = QuorumRole::Resigned(ResignedLeader {
            election_deadline,
            unacknowledged,
            seeking: None,
        });
    }

    /// Handles a voter's acknowledgement of this leader's resignation.
    pub(super) fn on_end_quorum_epoch_response(
        &mut self,
        now: ClockReading,
        caller: RequestOrigin,
        response: QuorumResponse,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        let QuorumRole::Resigned(resigned) = &mut self.role else {
            return;
        };
        let awaited = resigned.unacknowledged.get(&caller.peer).copied();
        if awaited.is_some_and(|awaited| R::is_response(awaited, caller.correlation)) {
            resigned.unacknowledged.remove(&caller.peer);
            self.update_epoch_and_leader(now, &response, outputs);
        }
    }
}
