//! Replication of the metadata log (KIP-595). The leader serves fetches and commits what a majority
//! holds; followers and observers fetch, truncate diverging records and append new ones.

use std::time::Duration;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};

use super::batch::ReplicatedBatch;
use super::follower::{InFlightRequest, QuorumObserver, ReplicationPhase};
use super::input::{QuorumEnvelope, QuorumOutput};
use super::leader::{DelayedFetch, QuorumLeader};
use super::log::{EpochEnd, LogComparison};
use super::machine::{QuorumParticipant, RequestOrigin};
use super::message::{
    BeginQuorumEpochRequest, CorrelationId, FetchRequest, QuorumDescription, QuorumFetchResult,
    QuorumMessage, QuorumRequest, QuorumResponse, ReplicaDescription, ResponseBody,
};
use super::recovery::is_recovered_between;
use super::roles::QuorumRole;
use super::rules::QuorumRules;
use crate::time::{ClockReading, MonotonicTime};

impl<R: QuorumRules> QuorumParticipant<R> {
    pub(super) fn on_fetch(
        &mut self,
        now: ClockReading,
        caller: RequestOrigin,
        request: FetchRequest,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        let rejected = ResponseBody::Fetch(QuorumFetchResult::Nothing);
        if let Err(error) = self.check_leader(request.epoch) {
            self.respond(caller, error, rejected, outputs);
            return;
        }
        let position = self.log.position::<R>(request.fetch_offset, request.last_epoch);
        let end_offset = (position == LogComparison::Prefix).then_some(request.fetch_offset);
        let log_end = self.log.end();
        if let QuorumRole::Leader(leader) = &mut self.role {
            leader.fetched(request.replica, end_offset, log_end, now);
            let span = self.timing.fetch_timeout;
            leader.adopt_new_directory(request.replica, self.voters.voters(), now.instant, span);
        }
        let body = match position {
            LogComparison::Prefix => return self.enqueue_fetch(now, caller, request, outputs),
            LogComparison::Diverging(EpochEnd { epoch, end_offset }) => {
                ResponseBody::Fetch(QuorumFetchResult::Diverging { epoch, end_offset })
            }
            LogComparison::Snapshot(snapshot) => {
                ResponseBody::Fetch(QuorumFetchResult::Snapshot(snapshot))
            }
            LogComparison::Invalid => {
                self.respond(caller, ErrorCode::INVALID_REQUEST, rejected, outputs);
                return;
            }
        };
        self.respond(caller, ErrorCode::NONE, body, outputs);
    }

    /// Delays the fetch. [`Self::complete_delayed_fetches`] completes it at the end of the step if
    /// there is anything new.
    fn enqueue_fetch(
        &mut self,
        now: ClockReading,
        caller: RequestOrigin,
        request: FetchRequest,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        let nothing = ResponseBody::Fetch(QuorumFetchResult::Nothing);
        let waiting = DelayedFetch {
            response: caller.envelope(self.response(ErrorCode::NONE, nothing)),
            fetch_offset: request.fetch_offset,
            high_watermark: request.high_watermark,
            deadline: now.instant.plus(request.max_wait.min(self.timing.fetch_max_wait)),
            max_bytes: request.max_bytes.min(self.timing.fetch_max_bytes),
        };
        let QuorumRole::Leader(leader) = &mut self.role else {
            return;
        };
        if let Some(earlier) = leader.delay_fetch(request.replica, waiting) {
            // A replica has one fetch in flight, so it has given up on the earlier one.
            self.send_batches(earlier, outputs);
        }
    }

    /// Retries a request that got no response, after a backoff.
    pub(super) fn on_request_failed(
        &mut self,
        now: ClockReading,
        node: NodeId,
        correlation: CorrelationId,
    ) {
        let again_at = now.instant.plus(self.timing.retry_backoff);
        if let Some(tally) = self.tally_mut() {
            return tally.repeat(node, correlation, again_at);
        }
        if let Some(seeking) = self.role.seeking_mut() {
            if seeking.awaited == Some((node, correlation)) {
                seeking.awaited = None;
                seeking.ask_at = seeking.ask_at.min(again_at);
            }
        } else if let Some(following) = self.role.following_mut()
            && following.leader == node
            && following.awaited() == Some(correlation)
        {
            following.back_off(again_at);
        }
    }

    /// Keeps waiting for a response of the leader that is slow to cross the network.
    pub(super) fn on_arriving(
        &mut self,
        now: ClockReading,
        node: NodeId,
        correlation: CorrelationId,
    ) {
        let give_up_at = now.instant.plus(self.timing.request_timeout);
        if let Some(following) = self.role.following_mut()
            && following.leader == node
            && following.awaited() == Some(correlation)
        {
            following.postpone_giving_up(give_up_at);
            self.record_leader_contact(now);
        }
    }

    /// Looks for another leader immediately, because the leader's process has exited. A new leader
    /// still needs the votes of a majority.
    pub(super) fn leader_gone(&mut self, now: ClockReading, node: NodeId) {
        let retry = self.retry_deadline(now);
        match &mut self.role {
            QuorumRole::Follower(follower) if follower.following.leader == node => {
                follower.fetch_deadline = follower.fetch_deadline.min(retry);
                // Otherwise it would reject the pre-vote of a voter that noticed first.
                follower.has_fetched = false;
            }
            QuorumRole::Observer(observer)
                if observer.following().is_some_and(|it| it.leader == node) =>
            {
                observer.fetch_deadline = now.instant;
            }
            _ => {}
        }
    }

    /// Completes delayed fetches that have new records or a new high watermark, or that timed out.
    pub(super) fn complete_delayed_fetches(
        &mut self,
        now: ClockReading,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        let (log_end, high_watermark) = (self.log.end(), self.high_watermark);
        let QuorumRole::Leader(leader) = &mut self.role else {
            return;
        };
        for waiting in leader.take_ready_fetches(log_end, high_watermark, now.instant) {
            self.send_batches(waiting, outputs);
        }
    }

    fn send_batches(&self, waiting: DelayedFetch, outputs: &mut Vec<QuorumOutput>) {
        let batches =
            QuorumFetchResult::Batches { high_watermark: self.high_watermark, batches: Vec::new() };
        let response = self.response(ErrorCode::NONE, ResponseBody::Fetch(batches));
        let envelope =
            QuorumEnvelope { message: QuorumMessage::Response(response), ..waiting.response };
        let (from, end) = (waiting.fetch_offset, self.log.end());
        // A snapshot may have replaced the records that the fetch waited for.
        if from < end && from >= self.log.start() {
            outputs.push(QuorumOutput::SendBatches(envelope, from, end, waiting.max_bytes));
        } else {
            outputs.push(QuorumOutput::Send(envelope));
        }
    }

    /// Advances the high watermark: on the leader to what a majority of the voters has on stable
    /// storage, elsewhere to the leader's high watermark, but never beyond what is on stable
    /// storage here.
    pub(super) fn advance_high_watermark(&mut self, outputs: &mut Vec<QuorumOutput>) {
        let flushed = self.log.flushed();
        let end_offset = match &self.role {
            QuorumRole::Leader(leader) => {
                let end = leader.majority_end::<R>(self.voters.voters(), flushed);
                let is_own = R::may_commit(end, leader.epoch_start_offset);
                is_own.then_some(end)
            }
            role => role.following().and_then(|following| following.high_watermark),
        };
        // The leader's own disk may be slower than its followers'.
        let committed = end_offset.map(|end| end.min(flushed));
        if committed > self.high_watermark
            && let Some(high_watermark) = committed
        {
            self.high_watermark = committed;
            outputs.push(QuorumOutput::Commit(high_watermark));
        }
    }

    /// Runs the leader's timers: it resigns if no majority has fetched in time, and sends
    /// BeginQuorumEpoch to voters that do not fetch.
    pub(super) fn tick_leader(&mut self, now: ClockReading, outputs: &mut Vec<QuorumOutput>) {
        let span = self.timing.leader_quorum_timeout();
        let interval = self.timing.fetch_timeout / 2;
        let QuorumRole::Leader(leader) = &mut self.role else {
            return;
        };
        if leader
            .quorum_deadline::<R>(self.voters.voters(), span)
            .is_some_and(|deadline| deadline <= now.instant)
        {
            self.resign(now, outputs);
            return;
        }
        leader.forget_observers(now.instant);
        if leader.next_epoch_notice_at > now.instant {
            return;
        }
        leader.next_epoch_notice_at = now.instant.plus(interval);
        let since = MonotonicTime(now.instant.0.saturating_sub(MonotonicTime(0).plus(interval).0));
        for voter in leader.silent_voters(since) {
            let request = BeginQuorumEpochRequest {
                voter,
                leader: self.me.key.id,
                epoch: self.epoch(),
                endpoints: self.me.endpoints.clone(),
            };
            let correlation =
                self.send(voter.id, QuorumRequest::BeginQuorumEpoch(request), outputs);
            if let QuorumRole::Leader(leader) = &mut self.role {
                leader.pending_epoch_notices.insert(voter.id, correlation);
            }
        }
    }

    /// Runs the timers of followers and observers: requests time out, and a leader that does not
    /// respond for too long is abandoned.
    pub(super) fn tick_follower(&mut self, now: ClockReading, outputs: &mut Vec<QuorumOutput>) {
        match &mut self.role {
            QuorumRole::Follower(follower) if follower.fetch_deadline <= now.instant => {
                self.start_pre_vote(now, outputs);
            }
            QuorumRole::Observer(observer) if observer.fetch_deadline <= now.instant => {
                *observer = QuorumObserver::seeking(now.instant);
            }
            role => {
                if let Some(following) = role.following_mut() {
                    following.give_up(now.instant);
                }
            }
        }
    }

    /// Sends the next fetch once everything fetched before is on stable storage.
    pub(super) fn continue_fetching(&mut self, now: ClockReading, outputs: &mut Vec<QuorumOutput>) {
        self.search_leader(now, outputs);
        self.fetch_snapshot_chunk(now, outputs);
        let is_flushed = self.is_flushed();
        let Some(following) = self.role.following() else {
            return;
        };
        let is_due = matches!(following.exchange, ReplicationPhase::Idle(at) if at <= now.instant);
        if is_due && is_flushed {
            let leader = following.leader;
            let (max_wait, max_bytes) = (self.timing.fetch_max_wait, self.timing.fetch_max_bytes);
            let correlation = self.send_fetch(leader, max_wait, max_bytes, outputs);
            let give_up_at = now.instant.plus(self.timing.request_timeout);
            if let Some(following) = self.role.following_mut() {
                following.exchange =
                    ReplicationPhase::Fetching(InFlightRequest { correlation, give_up_at });
            }
        }
    }

    /// Fetches from the flushed end: the leader counts this offset as replicated.
    fn send_fetch(
        &mut self,
        to: NodeId,
        max_wait: Duration,
        max_bytes: usize,
        outputs: &mut Vec<QuorumOutput>,
    ) -> CorrelationId {
        let fetch_offset = self.log.flushed();
        let request = FetchRequest {
            replica: self.me.key,
            epoch: self.epoch(),
            fetch_offset,
            last_epoch: self.log.epoch_before(fetch_offset),
            high_watermark: self.high_watermark,
            max_wait,
            max_bytes,
        };
        self.send(to, QuorumRequest::Fetch(request), outputs)
    }

    /// If no leader is known, queries the next voter or bootstrap server for it with an ordinary
    /// fetch.
    fn search_leader(&mut self, now: ClockReading, outputs: &mut Vec<QuorumOutput>) {
        let Some(seeking) = self.role.seeking() else {
            return;
        };
        if seeking.ask_at > now.instant {
            return;
        }
        let me = self.me.key.id;
        let bootstrap = (0..self.bootstrap_count).map(|index| NodeId(-2 - index as i32));
        let others: Vec<NodeId> =
            self.voters().ids().filter(|id| *id != me).chain(bootstrap).collect();
        let requested = others.get(seeking.requested_count % others.len().max(1)).copied();
        // The batches of the response are dropped, and would only delay it.
        let awaited =
            requested.map(|peer| (peer, self.send_fetch(peer, Duration::ZERO, 1, outputs)));
        let ask_at = now.instant.plus(self.timing.election_timeout / 2);
        if let Some(seeking) = self.role.seeking_mut() {
            seeking.requested_count += 1;
            seeking.awaited = awaited;
            seeking.ask_at = ask_at;
        }
    }

    /// Handles the response to a fetch that was sent to the leader or to discover it.
    pub(super) fn on_fetch_response(
        &mut self,
        now: ClockReading,
        caller: RequestOrigin,
        response: QuorumResponse,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        if let Some(awaited) = self.role.seeking().and_then(|seeking| seeking.awaited)
            && awaited.0 == caller.peer
            && R::is_response(awaited.1, caller.correlation)
        {
            self.on_leader_found(now, caller, &response, outputs);
            return;
        }
        let Some(following) = self.role.following() else {
            return;
        };
        let leader = following.leader;
        let awaited = following.awaited().filter(|_| leader == caller.peer);
        if !awaited.is_some_and(|awaited| R::is_response(awaited, caller.correlation)) {
            return;
        }
        if self.update_epoch_and_leader(now, &response, outputs) {
            return;
        }
        if response.error != ErrorCode::NONE || response.epoch != self.epoch() {
            self.on_fetch_rejected(now, &response);
            return;
        }
        self.record_leader_contact(now);
        if let Some(following) = self.role.following_mut() {
            following.back_off(now.instant);
        }
        match response.body {
            ResponseBody::Fetch(QuorumFetchResult::Batches { high_watermark, batches }) => {
                self.append_fetched_batches(high_watermark, batches, outputs);
            }
            ResponseBody::Fetch(QuorumFetchResult::Diverging { epoch, end_offset }) => {
                self.truncate_diverging_log(EpochEnd { epoch, end_offset }, outputs);
            }
            ResponseBody::Fetch(QuorumFetchResult::Snapshot(snapshot)) => {
                self.begin_snapshot_download(now, snapshot)
            }
            ResponseBody::FetchSnapshot(piece) => self.receive_snapshot_chunk(now, piece, outputs),
            _ => {}
        }
    }

    /// Handles the response to a leader discovery fetch, which either names the leader or comes
    /// from it.
    fn on_leader_found(
        &mut self,
        now: ClockReading,
        caller: RequestOrigin,
        response: &QuorumResponse,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        if self.update_epoch_and_leader(now, response, outputs) {
            return;
        }
        let retry_at = now.instant.plus(self.timing.retry_backoff);
        if let Some(seeking) = self.role.seeking_mut() {
            debug_assert!(seeking.awaited.is_some_and(|(peer, _)| peer == caller.peer));
            seeking.awaited = None;
            seeking.ask_at = seeking.ask_at.min(retry_at);
        }
    }

    fn on_fetch_rejected(&mut self, now: ClockReading, response: &QuorumResponse) {
        let is_gone =
            response.error == ErrorCode::NOT_LEADER_OR_FOLLOWER && response.epoch == self.epoch();
        if is_gone {
            // The leader itself reports that it has resigned, and it cannot lead this epoch again.
            self.lose_leader(now, &[]);
            return;
        }
        let until = now.instant.plus(self.timing.retry_backoff);
        if response.error == ErrorCode::SNAPSHOT_NOT_FOUND
            || response.error == ErrorCode::POSITION_OUT_OF_RANGE
        {
            self.abandon_snapshot_download(until);
        } else if let Some(following) = self.role.following_mut() {
            following.back_off(until);
        }
    }

    fn record_leader_contact(&mut self, now: ClockReading) {
        let fetch_deadline = self.fetch_deadline(now);
        match &mut self.role {
            QuorumRole::Follower(follower) => {
                follower.fetch_deadline = fetch_deadline;
                follower.has_fetched = true;
            }
            QuorumRole::Observer(observer) => observer.fetch_deadline = fetch_deadline,
            _ => {}
        }
    }

    /// Appends the batches that continue the log and drops the rest.
    fn append_fetched_batches(
        &mut self,
        high_watermark: Option<Offset>,
        batches: Vec<ReplicatedBatch>,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        for batch in batches {
            let is_next = batch.base_offset == self.log.end()
                && batch.end_offset > batch.base_offset
                && (self.log.last_epoch()..=self.epoch()).contains(&batch.epoch);
            if !is_next {
                break;
            }
            self.log.append(batch.epoch, batch.end_offset);
            for (offset, control) in &batch.control {
                self.apply_membership_record(*offset, control.clone());
            }
            outputs.push(QuorumOutput::AppendReplicated(batch));
        }
        self.leader_high_watermark = high_watermark;
        // The leader has checked that this log is a prefix of its own.
        let end = self.log.end();
        if let Some(following) = self.role.following_mut() {
            following.high_watermark = high_watermark.map(|offset| offset.min(end));
        }
    }

    /// Truncates records that the leader does not have. The leader has every committed record,
    /// unless the quorum was recovered. Any other truncation below the high watermark would be a
    /// bug that loses data: the process stops.
    fn truncate_diverging_log(&mut self, leader: EpochEnd, outputs: &mut Vec<QuorumOutput>) {
        let Some(end_offset) = self.log.divergence(leader) else {
            return;
        };
        if Some(end_offset) < self.high_watermark
            && is_recovered_between(self.log.last_epoch(), self.epoch())
        {
            self.is_ousted = true;
            return;
        }
        assert!(Some(end_offset) >= self.high_watermark, "truncation below the high watermark");
        self.log.truncate(end_offset);
        self.voters.truncate(end_offset);
        outputs.push(QuorumOutput::Truncate(end_offset, self.log.generation()));
    }

    pub(super) fn on_describe(
        &self,
        now: ClockReading,
        caller: RequestOrigin,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        let error = match &self.role {
            QuorumRole::Leader(_) => ErrorCode::NONE,
            _ => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        };
        let body = ResponseBody::DescribeQuorum(self.describe(now));
        self.respond(caller, error, body, outputs);
    }

    /// The progress of all replicas as the leader knows it; empty on other members.
    pub fn describe(&self, now: ClockReading) -> QuorumDescription {
        let QuorumRole::Leader(leader) = &self.role else {
            return QuorumDescription {
                high_watermark: Offset::NONE,
                ..QuorumDescription::default()
            };
        };
        let own = ReplicaDescription {
            key: self.me.key,
            log_end_offset: self.log.end(),
            last_fetch_at: now.wall,
            last_caught_up_at: now.wall,
        };
        let (voters, observers) = QuorumLeader::describe(leader, own, self.is_voter());
        let high_watermark = self.high_watermark.unwrap_or(Offset::NONE);
        QuorumDescription { high_watermark, voters, observers }
    }

    /// The epoch of the record before an offset, which is part of the id of a snapshot that ends
    /// there.
    pub fn epoch_before(&self, end_offset: Offset) -> LeaderEpoch {
        self.log.epoch_before(end_offset)
    }
}
