//! Dispatches an input by kind and then by role, and finally runs the steps common to all inputs.

use bytes::Bytes;
use milena_protocol::error_code::ErrorCode;

use super::batch::BatchContent;
use super::input::{QuorumEnvelope, QuorumInput, QuorumOutput};
use super::machine::{QuorumParticipant, RequestOrigin};
use super::message::{QuorumMessage, QuorumRequest, QuorumResponse, ResponseBody};
use super::roles::QuorumRole;
use super::rules::QuorumRules;
use crate::time::ClockReading;

impl<R: QuorumRules> QuorumParticipant<R> {
    pub fn step(&mut self, now: ClockReading, input: QuorumInput, outputs: &mut Vec<QuorumOutput>) {
        let is_end =
            matches!(input, QuorumInput::SnapshotInstalled(..) | QuorumInput::SnapshotDamaged(_));
        assert_eq!(
            self.installing().is_some(),
            is_end,
            "an input during the installation of a snapshot"
        );
        match input {
            QuorumInput::Tick => self.tick(now, outputs),
            QuorumInput::Receive(envelope) => self.receive(now, envelope, outputs),
            QuorumInput::Propose(values) => self.propose(now, values, outputs),
            QuorumInput::Flushed(generation, end_offset) => self.log.flush(generation, end_offset),
            QuorumInput::SnapshotTaken { newest, base } => {
                self.snapshot_taken(newest, base, outputs);
            }
            QuorumInput::SnapshotInstalled(snapshot, membership) => {
                self.snapshot_installed(now, snapshot, membership, outputs);
            }
            QuorumInput::SnapshotDamaged(snapshot) => self.snapshot_damaged(now, snapshot),
            QuorumInput::UpgradeKraftVersion(version) => self.upgrade(now, version, outputs),
            QuorumInput::Resign => self.resign(now, outputs),
            QuorumInput::Unanswered(node, correlation) => {
                self.on_request_failed(now, node, correlation)
            }
            QuorumInput::Arriving(node, correlation) => self.on_arriving(now, node, correlation),
            QuorumInput::Gone(node) => self.leader_gone(now, node),
            QuorumInput::Stalled => self.restart_timeouts(now),
            QuorumInput::Located(key, endpoints) => self.locate(now, key, endpoints),
        }
        self.finish_step(now, outputs);
        self.check_invariants();
    }

    fn tick(&mut self, now: ClockReading, outputs: &mut Vec<QuorumOutput>) {
        match &self.role {
            QuorumRole::Unattached(unattached) if unattached.election_deadline <= now.instant => {
                self.start_pre_vote(now, outputs);
            }
            QuorumRole::Resigned(resigned) if resigned.election_deadline <= now.instant => {
                self.start_pre_vote(now, outputs);
            }
            QuorumRole::Prospective(_) | QuorumRole::Candidate(_) => {
                self.request_votes(now, outputs)
            }
            QuorumRole::Leader(_) => self.tick_leader(now, outputs),
            QuorumRole::Follower(_) | QuorumRole::Observer(_) => self.tick_follower(now, outputs),
            QuorumRole::Unattached(_) | QuorumRole::Resigned(_) => {}
        }
    }

    /// Restarts the timeouts for the other members, because their messages may be waiting unread.
    fn restart_timeouts(&mut self, now: ClockReading) {
        let fetch_deadline = self.fetch_deadline(now);
        match &mut self.role {
            QuorumRole::Leader(leader) => leader.restart_quorum_timeout(now.instant),
            // A follower that has had no response from its leader, or knows that it is gone, keeps
            // its deadline.
            QuorumRole::Follower(follower) if follower.has_fetched => {
                follower.fetch_deadline = fetch_deadline;
            }
            _ => {}
        }
    }

    fn receive(
        &mut self,
        now: ClockReading,
        envelope: QuorumEnvelope,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        let caller = RequestOrigin { peer: envelope.peer, correlation: envelope.correlation };
        match envelope.message {
            QuorumMessage::Request(request) => self.request(now, caller, request, outputs),
            QuorumMessage::Response(response) => {
                self.handle_response(now, caller, response, outputs)
            }
        }
    }

    fn request(
        &mut self,
        now: ClockReading,
        caller: RequestOrigin,
        request: QuorumRequest,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        self.note_log_end(&request);
        match request {
            QuorumRequest::Vote(request) => self.on_vote(now, caller, request, outputs),
            QuorumRequest::BeginQuorumEpoch(request) => {
                self.on_begin_quorum_epoch(now, caller, request, outputs)
            }
            QuorumRequest::EndQuorumEpoch(request) => {
                self.on_end_quorum_epoch(now, caller, &request, outputs)
            }
            QuorumRequest::Fetch(request) => self.on_fetch(now, caller, request, outputs),
            QuorumRequest::FetchSnapshot(request) => {
                self.on_fetch_snapshot(now, caller, request, outputs);
            }
            QuorumRequest::AddVoter(request) => self.on_add_voter(now, caller, request, outputs),
            QuorumRequest::RemoveVoter(request) => {
                self.on_remove_voter(now, caller, request, outputs)
            }
            QuorumRequest::UpdateVoter(request) => {
                self.on_update_voter(now, caller, request, outputs)
            }
            QuorumRequest::DescribeQuorum => self.on_describe(now, caller, outputs),
        }
    }

    /// Handles a response, ignoring it if it matches no request in flight.
    fn handle_response(
        &mut self,
        now: ClockReading,
        caller: RequestOrigin,
        response: QuorumResponse,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        match response.body {
            ResponseBody::Vote { granted } => {
                self.on_vote_response(now, caller, granted, response, outputs);
            }
            ResponseBody::BeginQuorumEpoch => {
                self.on_begin_quorum_epoch_response(now, caller, response, outputs);
            }
            ResponseBody::EndQuorumEpoch => {
                self.on_end_quorum_epoch_response(now, caller, response, outputs)
            }
            ResponseBody::Fetch(_) | ResponseBody::FetchSnapshot(_) => {
                self.on_fetch_response(now, caller, response, outputs);
            }
            // These responses are for the driver's callers. Of these requests, this member itself
            // sends only UpdateVoter, which it repeats until the log shows the update.
            ResponseBody::AddVoter
            | ResponseBody::RemoveVoter
            | ResponseBody::UpdateVoter
            | ResponseBody::DescribeQuorum(_) => {}
        }
    }

    fn propose(&mut self, now: ClockReading, values: Vec<Bytes>, outputs: &mut Vec<QuorumOutput>) {
        match &self.role {
            QuorumRole::Leader(_) if values.is_empty() => {}
            QuorumRole::Leader(_) => self.append(now, BatchContent::Records(values), outputs),
            _ => outputs.push(QuorumOutput::Reject),
        }
    }

    /// Applies the consequences that any input can have.
    fn finish_step(&mut self, now: ClockReading, outputs: &mut Vec<QuorumOutput>) {
        if self.installing().is_some() {
            return;
        }
        self.advance_high_watermark(outputs);
        self.conclude_catch_up(outputs);
        self.conclude_change(now, outputs);
        self.conclude_incomplete();
        self.reconcile_role(now);
        self.complete_delayed_fetches(now, outputs);
        self.continue_fetching(now, outputs);
        self.update_voter(now, outputs);
    }

    /// Adopts the epoch and leader in a response. Returns true if that changed this member's role,
    /// which makes the rest of the response obsolete.
    pub(super) fn update_epoch_and_leader(
        &mut self,
        now: ClockReading,
        response: &QuorumResponse,
        outputs: &mut Vec<QuorumOutput>,
    ) -> bool {
        let is_named = response.leader.0 >= 0 && response.leader != self.me.key.id;
        let leader = is_named.then(|| (response.leader, response.leader_endpoints.clone()));
        if response.epoch > self.epoch() {
            self.enter_epoch(now, response.epoch, leader, outputs);
            return true;
        }
        // A voter that has abandoned its leader does not return to it just because others still
        // name it.
        let is_news = match &self.role {
            QuorumRole::Observer(observer) => observer.following().is_none(),
            _ => self.state.leader_id.0 < 0,
        };
        if response.epoch == self.epoch() && leader.is_some() && is_news {
            self.enter_epoch(now, response.epoch, leader, outputs);
            return true;
        }
        false
    }

    /// Checks that this member leads the epoch of a request, or returns the error to respond with.
    pub(super) fn check_leader(
        &self,
        epoch: milena_protocol::ids::LeaderEpoch,
    ) -> Result<(), ErrorCode> {
        if epoch < self.epoch() {
            return Err(ErrorCode::FENCED_LEADER_EPOCH);
        }
        if epoch > self.epoch() {
            return Err(ErrorCode::UNKNOWN_LEADER_EPOCH);
        }
        match &self.role {
            QuorumRole::Leader(_) => Ok(()),
            _ => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
        }
    }
}
