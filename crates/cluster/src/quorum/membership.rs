//! Changes of the voters, one at a time (KIP-853).
//!
//! A change is a record with the new set, which takes effect when it is appended. Consecutive sets
//! must therefore share a majority: they differ by one voter, the previous change is committed, and
//! so is a record of the leader's own epoch.

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Uuid;

use super::batch::BatchContent;
use super::input::QuorumOutput;
use super::leader::PendingVoterChange;
use super::machine::{QuorumParticipant, RequestOrigin};
use super::message::{
    AddVoterRequest, QuorumRequest, RemoveVoterRequest, ResponseBody, UpdateVoterRequest,
};
use super::roles::QuorumRole;
use super::rules::QuorumRules;
use super::voters::{DYNAMIC_VOTERS, QuorumMembership, ReplicaKey, Voter, VoterSet};
use crate::time::ClockReading;

impl<R: QuorumRules> QuorumParticipant<R> {
    pub(super) fn on_add_voter(
        &mut self,
        now: ClockReading,
        caller: RequestOrigin,
        request: AddVoterRequest,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        let wanted = self.check_change().and_then(|()| self.check_add(now, &request));
        match wanted {
            Ok(()) => {
                let voters = self.voters().with(request.voter);
                let awaits = request.ack_when_committed;
                self.change_voters(now, caller, voters, ResponseBody::AddVoter, awaits, outputs);
            }
            Err(error) => self.respond(caller, error, ResponseBody::AddVoter, outputs),
        }
    }

    fn check_add(&self, now: ClockReading, request: &AddVoterRequest) -> Result<(), ErrorCode> {
        let voter = &request.voter;
        if self.voters().voter(voter.key.id).is_some() {
            return Err(ErrorCode::DUPLICATE_VOTER);
        }
        let (min, max) = voter.kraft_versions;
        if !(min..=max).contains(&self.kraft_version()) {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        let span = self.timing.fetch_timeout;
        let is_caught_up = match &self.role {
            QuorumRole::Leader(leader) => leader.is_caught_up(&voter.key, now.instant, span),
            _ => false,
        };
        // A voter that has not caught up would only make a majority harder to reach.
        if is_caught_up { Ok(()) } else { Err(ErrorCode::REQUEST_TIMED_OUT) }
    }

    pub(super) fn on_remove_voter(
        &mut self,
        now: ClockReading,
        caller: RequestOrigin,
        request: RemoveVoterRequest,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        let body = ResponseBody::RemoveVoter;
        let wanted = self.check_change().and_then(|()| self.check_remove(now, &request));
        match wanted {
            Ok(()) => {
                let voters = self.voters().without(request.voter.id);
                self.change_voters(now, caller, voters, body, true, outputs);
            }
            Err(error) => self.respond(caller, error, body, outputs),
        }
    }

    fn check_remove(
        &self,
        now: ClockReading,
        request: &RemoveVoterRequest,
    ) -> Result<(), ErrorCode> {
        if !self.voters().contains(&request.voter) || self.voters().len() == 1 {
            return Err(ErrorCode::VOTER_NOT_FOUND);
        }
        let left = self.voters().without(request.voter.id);
        let span = self.timing.fetch_timeout;
        let is_backed = match &self.role {
            QuorumRole::Leader(leader) => {
                leader.has_majority_contact::<R>(&left, now.instant, span)
            }
            _ => false,
        };
        // The remaining voters could not commit anything, not even a change back.
        if is_backed { Ok(()) } else { Err(ErrorCode::REQUEST_TIMED_OUT) }
    }

    /// Handles UpdateRaftVoter, which changes a voter's endpoints or supported versions.
    pub(super) fn on_update_voter(
        &mut self,
        now: ClockReading,
        caller: RequestOrigin,
        request: UpdateVoterRequest,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        // Do this even without a leader, because voters that have changed addresses must find each
        // other to elect one.
        self.locate(now, request.voter.key, request.voter.endpoints.clone());
        let body = ResponseBody::UpdateVoter;
        let wanted = self
            .check_leader(request.epoch)
            .and_then(|()| self.check_change())
            .and_then(|()| self.check_update(&request));
        match wanted {
            Ok(true) => {
                let voters = self.voters().with(request.voter);
                self.change_voters(now, caller, voters, body, true, outputs);
            }
            Ok(false) => self.respond(caller, ErrorCode::NONE, body, outputs),
            Err(error) => self.respond(caller, error, body, outputs),
        }
    }

    /// Whether the update changes anything.
    fn check_update(&self, request: &UpdateVoterRequest) -> Result<bool, ErrorCode> {
        let (min, max) = request.voter.kraft_versions;
        if !(min..=max).contains(&self.kraft_version()) {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        let known = self.voters().voter(request.voter.key.id);
        match known.filter(|known| known.key == request.voter.key) {
            Some(known) => Ok(*known != request.voter),
            None => Err(ErrorCode::VOTER_NOT_FOUND),
        }
    }

    fn check_change(&self) -> Result<(), ErrorCode> {
        let QuorumRole::Leader(leader) = &self.role else {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        };
        if self.kraft_version() < DYNAMIC_VOTERS {
            return Err(ErrorCode::UNSUPPORTED_VERSION);
        }
        let is_early = !R::may_change_voters(self.high_watermark, leader.epoch_start_offset);
        let changed_at = self.voters.changed_at();
        if is_early || !R::is_change_committed(self.high_watermark, changed_at) {
            return Err(ErrorCode::REQUEST_TIMED_OUT);
        }
        Ok(())
    }

    /// Writes the configured voters to the log, each with the directory id from its fetches.
    /// `kraft.version` and voters are in one batch, so that they take effect together.
    pub(super) fn upgrade(
        &mut self,
        now: ClockReading,
        version: i16,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        let upgraded = self.upgraded(version);
        match upgraded {
            Some(membership) => self.append(now, BatchContent::Membership(membership), outputs),
            None => outputs.push(QuorumOutput::Reject),
        }
    }

    fn upgraded(&self, kraft_version: i16) -> Option<QuorumMembership> {
        let QuorumRole::Leader(leader) = &self.role else {
            return None;
        };
        let is_step = self.kraft_version() < DYNAMIC_VOTERS && kraft_version == DYNAMIC_VOTERS;
        if !is_step || !R::may_change_voters(self.high_watermark, leader.epoch_start_offset) {
            return None;
        }
        let with_directory = |voter: &Voter| {
            let directory_id = leader.directory_of(voter.key.id);
            let key = ReplicaKey { directory_id, ..voter.key };
            (directory_id != Uuid::ZERO).then(|| Voter { key, ..voter.clone() })
        };
        let voters = self.voters().iter().map(with_directory).collect::<Option<VoterSet>>()?;
        Some(QuorumMembership { kraft_version, voters })
    }

    fn change_voters(
        &mut self,
        now: ClockReading,
        caller: RequestOrigin,
        voters: VoterSet,
        body: ResponseBody,
        awaits_commit: bool,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        assert!(!voters.is_empty(), "the last voter is removed");
        assert!(voters.len().abs_diff(self.voters().len()) <= 1, "several voters change at once");
        let offset = self.log.end();
        self.append(now, BatchContent::Voters(voters), outputs);
        let response = caller.envelope(self.response(ErrorCode::NONE, body));
        if !awaits_commit {
            outputs.push(QuorumOutput::Send(response.clone()));
        }
        if let QuorumRole::Leader(leader) = &mut self.role {
            leader.change =
                Some(PendingVoterChange { offset, response: awaits_commit.then_some(response) });
        }
    }

    /// Responds to a voter change once it is committed. A leader that was removed then resigns.
    pub(super) fn conclude_change(&mut self, now: ClockReading, outputs: &mut Vec<QuorumOutput>) {
        let changed_at = self.voters.changed_at();
        let is_voter = self.is_voter();
        let QuorumRole::Leader(leader) = &mut self.role else {
            return;
        };
        let done = leader.change.take_if(|change| self.high_watermark > Some(change.offset));
        if let Some(response) = done.and_then(|change| change.response) {
            outputs.push(QuorumOutput::Send(response));
        }
        if !is_voter && changed_at.is_none_or(|offset| self.high_watermark > Some(offset)) {
            self.resign(now, outputs);
        }
    }

    /// Sends UpdateRaftVoter until the log shows this voter's own endpoints and versions. A leader
    /// appends them itself.
    pub(super) fn update_voter(&mut self, now: ClockReading, outputs: &mut Vec<QuorumOutput>) {
        let known = self.voters().voter(self.me.key.id);
        let is_stale = known.is_some_and(|known| known.key == self.me.key && *known != self.me);
        if !is_stale || self.kraft_version() < DYNAMIC_VOTERS {
            return;
        }
        if self.check_change().is_ok() {
            let voters = self.voters().with(self.me.clone());
            return self.append(now, BatchContent::Voters(voters), outputs);
        }
        let is_due = self.update_voter_at <= now.instant;
        let Some(leader) = self.leader().filter(|leader| is_due && *leader != self.me.key.id)
        else {
            return;
        };
        self.update_voter_at = now.instant.plus(self.timing.request_timeout);
        let request = UpdateVoterRequest { epoch: self.epoch(), voter: self.me.clone() };
        self.send(leader, QuorumRequest::UpdateVoter(request), outputs);
    }
}
