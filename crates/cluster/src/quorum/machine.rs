//! One member of the metadata quorum: its state, and the transitions between its roles.
//!
//! `step` dispatches an input; elections, replication, snapshots and changes of voters have a file
//! each. The driver guarantees:
//!
//! - It executes all outputs in order before the next input.
//! - It reports [`Flushed`](super::input::QuorumInput::Flushed) only for what is on stable storage,
//!   with the generation that was current when the sync began.
//! - It delivers a message at most once. Late and reordered messages are harmless.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::time::Duration;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};

use super::batch::{BatchContent, LeaderBatch, MembershipRecord};
use super::follower::{FollowedLeader, LeaderSearch, ObserverMode, QuorumFollower, QuorumObserver};
use super::incomplete::IncompleteVoter;
use super::input::{QuorumEnvelope, QuorumOutput};
use super::leader::QuorumLeader;
use super::log::{LogOutline, RestoredLog};
use super::message::{
    CorrelationId, QuorumMessage, QuorumRequest, QuorumResponse, ResponseBody, SnapshotId,
};
use super::roles::{QuorumRole, ResignedLeader, UnattachedVoter};
use super::rules::{KraftRules, LogEnd, QuorumRules};
use super::state::QuorumState;
use super::timing::{ElectionJitter, QuorumTimeouts};
use super::voters::{
    DYNAMIC_VOTERS, MovedVoter, QuorumEndpoint, QuorumMembership, Voter, VoterHistory, VoterSet,
};
use crate::time::{ClockReading, MonotonicTime};

/// What a member reads from its disk and configuration at start.
#[derive(Clone, Debug)]
pub struct RestoredMember {
    pub me: Voter,
    pub cluster_id: String,
    /// The seed of its random numbers: unique to this member and this start.
    pub seed: u64,
    pub timing: QuorumTimeouts,
    pub state: QuorumState,
    pub log: RestoredLog,
    /// `kraft.version` and voters below the log: from its snapshot, else from the configuration.
    pub base: QuorumMembership,
    /// The control records in the log, each with its offset, in order.
    pub control: Vec<(Offset, MembershipRecord)>,
    /// The number of bootstrap servers that can be queried for the leader.
    pub bootstrap_count: usize,
}

/// A member that follows the KRaft rules. Tests inject bugs by using other rules.
pub type KraftMember = QuorumParticipant<KraftRules>;

#[derive(Clone, Debug)]
pub struct QuorumParticipant<R> {
    pub(super) me: Voter,
    pub(super) timing: QuorumTimeouts,
    pub(super) dice: ElectionJitter,
    pub(super) state: QuorumState,
    pub(super) log: LogOutline,
    pub(super) voters: VoterHistory,
    pub(super) high_watermark: Option<Offset>,
    pub(super) role: QuorumRole,
    pub(super) bootstrap_count: usize,
    pub(super) update_voter_at: MonotonicTime,
    pub(super) moved: BTreeMap<NodeId, MovedVoter>,
    /// While this member catches up: the end of each other voter's log, from its last vote request.
    pub(super) candidate_logs: BTreeMap<NodeId, LogEnd>,
    /// The last high watermark that a leader reported, which may be beyond this member's log.
    pub(super) leader_high_watermark: Option<Offset>,
    pub(super) incomplete: Option<IncompleteVoter>,
    pub(super) is_ousted: bool,
    installing: Option<SnapshotId>,
    next_correlation: u64,
    rules: PhantomData<R>,
}

impl<R: QuorumRules> QuorumParticipant<R> {
    /// Restores a member after a start. It never resumes leadership of an epoch that it led.
    pub fn restore(restored: RestoredMember, now: ClockReading) -> Self {
        let log = LogOutline::restore(restored.log);
        let mut voters = VoterHistory::new(restored.base);
        for (offset, control) in restored.control {
            match control {
                MembershipRecord::KraftVersion(version) => voters.set_version(offset, version),
                MembershipRecord::Voters(set) => voters.set_voters(offset, set),
            }
        }
        let mut state = restored.state;
        let known = log.last_epoch().max(LeaderEpoch(0));
        if known > state.leader_epoch {
            state = state.in_epoch(known);
        }
        let mut dice = ElectionJitter::new(restored.seed, &restored.cluster_id);
        let next_correlation = dice.next_random() >> 1;
        let mut machine = Self {
            me: restored.me,
            timing: restored.timing,
            dice,
            state,
            // A snapshot holds only committed records.
            high_watermark: log.snapshot().map(|snapshot| snapshot.end_offset),
            log,
            voters,
            role: QuorumRole::default(),
            bootstrap_count: restored.bootstrap_count,
            update_voter_at: now.instant,
            moved: BTreeMap::new(),
            candidate_logs: BTreeMap::new(),
            leader_high_watermark: None,
            incomplete: None,
            is_ousted: false,
            installing: None,
            next_correlation,
            rules: PhantomData,
        };
        machine.role = machine.first_role(now);
        machine.check_invariants();
        machine
    }

    /// Marks the restored log as possibly missing records. Must be called before the first step.
    /// `former_voters` are the voters before the loss, or empty if unknown.
    pub fn mark_incomplete(&mut self, former_voters: Vec<NodeId>, now: ClockReading) {
        self.incomplete = Some(IncompleteVoter::new(former_voters));
        self.role = self.first_role(now);
    }

    /// Whether the log names this member as the only voter because it has lost the records that
    /// added the others.
    fn has_forgotten_voters(&self) -> bool {
        let is_other = |id: &NodeId| *id != self.me.key.id;
        self.incomplete.as_ref().is_some_and(|it| it.former_voters.iter().any(is_other))
            && self.voters().is_only(&self.me.key)
    }

    fn first_role(&mut self, now: ClockReading) -> QuorumRole {
        let election_deadline = self.election_deadline(now);
        let leader = self.state.leader_id;
        let seeking = Some(LeaderSearch::from(now.instant));
        if !self.is_electable() {
            QuorumRole::Observer(QuorumObserver::seeking(now.instant))
        } else if self.voters().is_only(&self.me.key) {
            // The only voter can elect itself at once.
            QuorumRole::Unattached(UnattachedVoter::waiting(now.instant))
        } else if leader == self.me.key.id {
            QuorumRole::Resigned(ResignedLeader {
                election_deadline,
                unacknowledged: Default::default(),
                seeking,
            })
        } else if self.voters().voter(leader).is_some() {
            let following = FollowedLeader::new(leader, Vec::new(), now.instant);
            QuorumRole::Follower(QuorumFollower::new(following, self.fetch_deadline(now)))
        } else {
            // Before the first election there is no leader to disturb, so the wait is short.
            let is_first = self.epoch() == LeaderEpoch(0) && self.log.end() == Offset::ZERO;
            let election_deadline =
                if is_first { self.retry_deadline(now) } else { election_deadline };
            QuorumRole::Unattached(UnattachedVoter { election_deadline, seeking })
        }
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.state.leader_epoch
    }

    pub fn leader(&self) -> Option<NodeId> {
        match &self.role {
            QuorumRole::Leader(_) => Some(self.me.key.id),
            role => role.following().map(|following| following.leader),
        }
    }

    pub fn role(&self) -> &QuorumRole {
        &self.role
    }

    pub fn voters(&self) -> &VoterSet {
        self.voters.voters()
    }

    pub fn kraft_version(&self) -> i16 {
        self.voters.kraft_version()
    }

    /// `kraft.version` and voters at an end offset, for a snapshot that ends there.
    pub fn membership_at(&self, end_offset: Offset) -> QuorumMembership {
        self.voters.at(end_offset)
    }

    /// Whether this member has committed records that a recovery of the quorum gave up. It cannot
    /// follow the leader, and its node must leave the cluster.
    pub fn is_ousted(&self) -> bool {
        self.is_ousted
    }

    pub fn is_voter(&self) -> bool {
        self.voters().contains(&self.me.key)
    }

    /// Whether this member may stand for election: voters, and voters whose removal may not be
    /// committed yet. Until it is, the others may need this member's log (Raft thesis, section
    /// 4.2.2).
    pub(super) fn is_electable(&self) -> bool {
        if self.has_forgotten_voters() {
            return false;
        }
        let removed_at = self.voters.changed_at().filter(|at| self.high_watermark <= Some(*at));
        self.is_voter()
            || removed_at.is_some_and(|at| self.voters.at(at).voters.contains(&self.me.key))
    }

    pub fn log(&self) -> &LogOutline {
        &self.log
    }

    pub fn log_end_offset(&self) -> Offset {
        self.log.end()
    }

    /// The high watermark; unknown after a start until the leader's epoch has committed.
    pub fn high_watermark(&self) -> Option<Offset> {
        self.high_watermark
    }

    /// Returns the high watermark that every live replica knows. Only available on the leader.
    pub fn known_high_watermark(&self, now: MonotonicTime) -> Option<Offset> {
        let QuorumRole::Leader(leader) = &self.role else {
            return None;
        };
        let span = 2 * self.timing.fetch_max_wait;
        let known = leader.known_high_watermark(now, span);
        known.map_or(self.high_watermark, |known| self.high_watermark.min(Some(known)))
    }

    /// The quorum state as last persisted.
    pub fn state(&self) -> &QuorumState {
        &self.state
    }

    /// The endpoints of a node: from the leader's messages, where it was found, or from the voter
    /// set.
    pub fn endpoints(&self, id: NodeId) -> &[QuorumEndpoint] {
        if id == self.me.key.id {
            return &self.me.endpoints;
        }
        let learned = self.role.following().filter(|following| following.leader == id);
        match learned.filter(|following| !following.endpoints.is_empty()) {
            Some(following) => &following.endpoints,
            None => self.voter_endpoints(id),
        }
    }

    /// When the next [`Tick`](super::input::QuorumInput::Tick) is due; none if only another input
    /// can change anything.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        let is_flushed = self.is_flushed();
        let earliest =
            |a: Option<MonotonicTime>, b: Option<MonotonicTime>| a.into_iter().chain(b).min();
        let sought_at = self.role.seeking().map(|seeking| seeking.ask_at);
        match &self.role {
            QuorumRole::Unattached(unattached) => {
                earliest(Some(unattached.election_deadline), sought_at)
            }
            QuorumRole::Prospective(tally) | QuorumRole::Candidate(tally) => Some(tally.next_at()),
            QuorumRole::Leader(leader) => {
                let span = self.timing.leader_quorum_timeout();
                let quorum = leader.quorum_deadline::<R>(self.voters(), span);
                earliest(leader.next_at(), quorum)
            }
            QuorumRole::Follower(follower) => {
                let next = follower.following.next_at(is_flushed);
                earliest(next, Some(follower.fetch_deadline))
            }
            QuorumRole::Observer(observer) => Some(observer.next_at(is_flushed)),
            QuorumRole::Resigned(resigned) => earliest(Some(resigned.election_deadline), sought_at),
        }
    }

    /// Whether the whole log is on stable storage.
    pub(super) fn is_flushed(&self) -> bool {
        self.log.flushed() == self.log.end()
    }

    /// When a voter without a leader starts an election: the election timeout, a slot per rank, and
    /// jitter.
    pub(super) fn election_deadline(&mut self, now: ClockReading) -> MonotonicTime {
        let base = self.timing.election_timeout;
        self.ranked(now, base)
    }

    /// Returns when a voter retries after a lost election, or after its leader's process has
    /// exited.
    pub(super) fn retry_deadline(&mut self, now: ClockReading) -> MonotonicTime {
        let turn = self.ranked(now, Duration::ZERO);
        let latest = self.timing.election_backoff_max;
        if turn <= now.instant.plus(latest) {
            return turn;
        }
        // Random, so that voters that collided once do not collide again.
        now.instant.plus(self.dice.random_below(latest))
    }

    fn ranked(&mut self, now: ClockReading, base: Duration) -> MonotonicTime {
        if self.voters().is_only(&self.me.key) && !self.has_forgotten_voters() {
            return now.instant;
        }
        let next = LeaderEpoch(self.epoch().0.saturating_add(1));
        let rank = self.dice.rank(next, self.me.key.id, self.voters.voters());
        let (certain, chance) = R::turn(rank, self.voters().len());
        let slot = self.timing.slot();
        now.instant.plus(base + slot * certain + self.dice.random_below(slot * chance))
    }

    pub(super) fn fetch_deadline(&mut self, now: ClockReading) -> MonotonicTime {
        let base = self.timing.fetch_timeout;
        self.ranked(now, base)
    }

    /// Persists the quorum state if it changed. Directly after another change it replaces that
    /// output.
    pub(super) fn persist(&mut self, state: QuorumState, outputs: &mut Vec<QuorumOutput>) {
        if state == self.state {
            return;
        }
        assert!(state.leader_epoch >= self.state.leader_epoch, "an epoch below the current one");
        let has_voted = state.leader_epoch == self.epoch() && self.state.voted_id.0 >= 0;
        assert!(!has_voted || state.voted_id == self.state.voted_id, "two votes in one epoch");
        if let Some(QuorumOutput::PersistQuorumState(_)) = outputs.last() {
            outputs.pop();
        }
        self.state = state.clone();
        outputs.push(QuorumOutput::PersistQuorumState(state));
    }

    /// Sends a request and returns the correlation id that the response will carry.
    pub(super) fn send(
        &mut self,
        peer: NodeId,
        request: QuorumRequest,
        outputs: &mut Vec<QuorumOutput>,
    ) -> CorrelationId {
        assert_ne!(peer, self.me.key.id, "a member sends a request to itself");
        let correlation = CorrelationId(self.next_correlation);
        self.next_correlation += 1;
        let message = QuorumMessage::Request(request);
        outputs.push(QuorumOutput::Send(QuorumEnvelope { peer, correlation, message }));
        correlation
    }

    pub(super) fn response(&self, error: ErrorCode, body: ResponseBody) -> QuorumResponse {
        let leader = self.leader().unwrap_or(NodeId::NONE);
        QuorumResponse {
            error,
            epoch: self.epoch(),
            leader,
            leader_endpoints: self.endpoints(leader).to_vec(),
            body,
        }
    }

    pub(super) fn respond(
        &self,
        caller: RequestOrigin,
        error: ErrorCode,
        body: ResponseBody,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        outputs.push(QuorumOutput::Send(caller.envelope(self.response(error, body))));
    }

    /// Enters a higher epoch, or learns the leader of the current one.
    pub(super) fn enter_epoch(
        &mut self,
        now: ClockReading,
        epoch: LeaderEpoch,
        leader: Option<(NodeId, Vec<QuorumEndpoint>)>,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        let is_new = epoch > self.epoch();
        assert!(
            is_new || leader.is_some() && epoch == self.epoch(),
            "neither epoch nor leader changed"
        );
        let leader_id = leader.as_ref().map(|(id, _)| *id);
        assert!(leader_id != Some(self.me.key.id), "this member cannot become its own follower");
        let before = if is_new { self.state.in_epoch(epoch) } else { self.state.clone() };
        let leader_known = leader_id.unwrap_or(NodeId::NONE);
        self.persist(
            QuorumState { leader_id: leader_known, leader_epoch: epoch, ..before },
            outputs,
        );
        let role = std::mem::take(&mut self.role);
        let deadline = match &role {
            // Keeps the deadline: requests from other candidates must not postpone this voter's own
            // election.
            QuorumRole::Unattached(unattached) => unattached.election_deadline,
            _ => self.election_deadline(now),
        };
        self.role = match leader {
            Some((id, endpoints)) => {
                let following = FollowedLeader::new(id, endpoints, now.instant);
                let follower = QuorumFollower::new(following, self.fetch_deadline(now));
                if self.is_electable() {
                    QuorumRole::Follower(follower)
                } else {
                    QuorumRole::Observer(follower.observe())
                }
            }
            None if self.is_electable() => {
                let seeking = role.seeking().cloned();
                QuorumRole::Unattached(UnattachedVoter { election_deadline: deadline, seeking })
            }
            None => QuorumRole::Observer(QuorumObserver::seeking(now.instant)),
        };
        self.leave_role(role, outputs);
        outputs.push(QuorumOutput::BecomeFollower { epoch, leader: leader_id });
    }

    /// Leaves a role. A leader fails its delayed requests.
    pub(super) fn leave_role(&self, role: QuorumRole, outputs: &mut Vec<QuorumOutput>) {
        let QuorumRole::Leader(leader) = role else {
            return;
        };
        outputs.push(QuorumOutput::ResignLeader);
        for envelope in leader.into_delayed_responses() {
            let QuorumMessage::Response(waiting) = envelope.message else {
                continue;
            };
            let rejected = self.response(ErrorCode::NOT_LEADER_OR_FOLLOWER, waiting.body);
            outputs.push(QuorumOutput::Send(QuorumEnvelope {
                message: QuorumMessage::Response(rejected),
                ..envelope
            }));
        }
    }

    /// Becomes leader of the current epoch. The quorum state is persisted before the first record
    /// of the epoch is appended.
    pub(super) fn become_leader(
        &mut self,
        now: ClockReading,
        granting: &[NodeId],
        outputs: &mut Vec<QuorumOutput>,
    ) {
        let me = self.me.key;
        assert!(granting.len() >= R::majority(self.voters().len()), "a leader without a majority");
        assert_eq!(self.state.voted_id, me.id, "a leader has not voted for itself");
        self.persist(QuorumState { leader_id: me.id, ..self.state.clone() }, outputs);
        let start_offset = self.log.end();
        let leader = QuorumLeader::new(me, self.voters.voters(), start_offset, now);
        self.role = QuorumRole::Leader(Box::new(leader));
        outputs.push(QuorumOutput::BecomeLeader { epoch: self.epoch(), start_offset });
        let kraft_version = self.kraft_version();
        let voters = self.voters().keys();
        let granting =
            voters.iter().filter(|voter| granting.contains(&voter.id)).copied().collect();
        let change = BatchContent::LeaderChange { leader: me, voters, granting };
        self.append(now, change, outputs);
        // Voters that were configured at formatting are written to the log in the first epoch.
        let is_in_log = self.voters.changed_at().is_some() || self.log.snapshot().is_some();
        if kraft_version >= DYNAMIC_VOTERS && !is_in_log {
            let membership = QuorumMembership { kraft_version, voters: self.voters().clone() };
            self.append(now, BatchContent::Membership(membership), outputs);
        }
    }

    pub(super) fn append(
        &mut self,
        now: ClockReading,
        content: BatchContent,
        outputs: &mut Vec<QuorumOutput>,
    ) {
        assert!(matches!(self.role, QuorumRole::Leader(_)), "only a leader appends records");
        let append = LeaderBatch {
            base_offset: self.log.end(),
            epoch: self.epoch(),
            timestamp: now.wall,
            content,
        };
        self.log.append(append.epoch, append.end_offset());
        for (offset, control) in append.control() {
            self.apply_membership_record(offset, control);
        }
        outputs.push(QuorumOutput::Append(append));
    }

    /// Applies a control record. It takes effect when it is appended, before it is committed.
    pub(super) fn apply_membership_record(&mut self, offset: Offset, control: MembershipRecord) {
        match control {
            MembershipRecord::KraftVersion(version) => self.voters.set_version(offset, version),
            MembershipRecord::Voters(set) => {
                self.remember_leader_outside(&set);
                self.voters.set_voters(offset, set);
            }
        }
        if let QuorumRole::Leader(leader) = &mut self.role {
            leader.set_voters(self.voters.voters());
        }
    }

    /// Adjusts the role after the voters changed: voters may stand for election, others observe.
    pub(super) fn reconcile_role(&mut self, now: ClockReading) {
        let stands = self.is_electable();
        let role = std::mem::take(&mut self.role);
        self.role = match role {
            // A leader that was removed leads until its removal is committed.
            QuorumRole::Leader(_) => role,
            QuorumRole::Observer(observer) if stands => match observer.pursuit {
                ObserverMode::Following(following) => {
                    QuorumRole::Follower(QuorumFollower::new(following, self.fetch_deadline(now)))
                }
                ObserverMode::Seeking(_) => {
                    let election_deadline = self.election_deadline(now);
                    QuorumRole::Unattached(UnattachedVoter::waiting(election_deadline))
                }
            },
            QuorumRole::Observer(_) => role,
            QuorumRole::Follower(follower) if !stands => QuorumRole::Observer(follower.observe()),
            _ if !stands => QuorumRole::Observer(QuorumObserver::seeking(now.instant)),
            _ => role,
        };
    }

    pub(super) fn installing(&self) -> Option<SnapshotId> {
        self.installing
    }

    /// Marks an installation. Until it ends, only its result is a valid input.
    pub(super) fn set_installing(&mut self, snapshot: Option<SnapshotId>) {
        self.installing = snapshot;
    }

    pub fn check_invariants(&self) {
        self.log.check_invariants();
        if let Some(high_watermark) = self.high_watermark {
            assert!(
                high_watermark <= self.log.flushed(),
                "the high watermark is above the flushed end"
            );
            assert!(self.log.start() <= high_watermark, "a snapshot above the high watermark");
        }
        assert!(self.log.last_epoch() <= self.epoch(), "a record above the current epoch");
        let is_me = self.state.leader_id == self.me.key.id;
        match &self.role {
            QuorumRole::Leader(leader) => {
                assert!(is_me, "the quorum state does not name this leader");
                assert!(leader.epoch_start_offset < self.log.end(), "an epoch without a record");
            }
            QuorumRole::Candidate(_) => {
                assert_eq!(self.state.voted_id, self.me.key.id, "a candidate lacks its own vote");
            }
            QuorumRole::Follower(_) | QuorumRole::Observer(_) => {
                assert!(self.leader() != Some(self.me.key.id), "a member follows itself");
            }
            QuorumRole::Unattached(_) | QuorumRole::Prospective(_) | QuorumRole::Resigned(_) => {}
        }
    }
}

/// The sender of a request, and the correlation id that its response echoes.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestOrigin {
    pub(super) peer: NodeId,
    pub(super) correlation: CorrelationId,
}

impl RequestOrigin {
    pub(super) fn envelope(self, response: QuorumResponse) -> QuorumEnvelope {
        let message = QuorumMessage::Response(response);
        QuorumEnvelope { peer: self.peer, correlation: self.correlation, message }
    }
}
