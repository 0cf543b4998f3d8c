//! A partition's leader as a stepped machine: it decides when appends are allowed, what is
//! acknowledged, and which replicas to propose for the ISR. One instance leads in one leader epoch.
//!
//! | invariant | |
//! | --- | --- |
//! | the high watermark waits for the maximal ISR | the committed ISR, and every replica in a proposal that the controller may still accept (KIP-497) |
//! | it advances only while enough replicas are in sync | `min.insync.replicas` of the committed ISR, for any acks (KIP-966); it never decreases |
//! | one ISR proposal is in flight at a time | it carries the partition epoch and broker epochs that it is based on (KIP-903) |
//! | a replica joins the ISR with all acknowledged records | up to the high watermark and to the start of this leader epoch, and only if it has fetched since it last left the ISR |
//! | fetches count in one leader epoch and one broker epoch | an offset can be another record in another leader epoch, and a restarted broker may have lost records |
//! | fetches count once the follower has recorded this epoch | so that its log wins a [comparison](super::comparison) if this one is lost |

mod followers;

use std::collections::BTreeSet;
use std::marker::PhantomData;
use std::time::Duration;

use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, NodeId, Offset, ProducerId};

use self::followers::{Follower, FollowerList};
use super::partition_state::{PartitionEpochState, ReplicaBroker};
use super::progress::{FetchRejection, FollowerFetch, FollowerProgress};
use super::proposal::{CommittedIsr, IsrProposal, ProposalId, ProposalTracker};
use super::read_replica::ReadReplica;
use super::rules::{KafkaReplicaRules, ReplicaRules};
use crate::configs;
use crate::eligibility::{Duty, judge};
use crate::liveness::HeldReplica;
use crate::time::MonotonicTime;

/// The state of a broker when it starts to lead a partition.
#[derive(Clone, Debug)]
pub struct LeadershipStart {
    pub node: NodeId,
    /// The partition's committed state, which names this broker as leader.
    pub standing: PartitionEpochState,
    /// The log end offset, where the new leader epoch starts. All of the log is durable as
    /// configured.
    pub log_end_offset: Offset,
    /// The high watermark known before; not above the log end.
    pub high_watermark: Offset,
    pub settings: LeaderSettings,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderSettings {
    /// `min.insync.replicas`.
    pub min_insync_replicas: usize,
    /// `replica.lag.time.max.ms`.
    pub max_lag: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaderInput {
    /// The leader appended records; its new log end offset.
    Appended(Offset),
    /// The leader's log starts here, after DeleteRecords or when the leadership begins.
    LogStart(Offset),
    /// A follower fetched, and its log is a prefix of the leader's up to the fetch offset. Fetches
    /// that [`PartitionLeader::check_fetch`] rejects are ignored.
    Fetched(FollowerFetch),
    /// The metadata of the partition or its brokers changed.
    Learned(PartitionEpochState),
    Configured(LeaderSettings),
    /// The follower that the controller keeps out of the ISR because of its disk or network.
    Held(Option<HeldReplica>),
    /// The controller responded to a proposal. If no response will come, the result is an error
    /// such as REQUEST_TIMED_OUT or NETWORK_EXCEPTION.
    Answered {
        proposal: ProposalId,
        response: Result<CommittedIsr, ErrorCode>,
    },
    /// The [deadline](PartitionLeader::deadline) has passed. Harmless at any other time.
    Tick,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaderOutput {
    /// Send AlterPartition to the controller once, and report the response or its loss.
    Propose(IsrProposal),
    AdvanceHighWatermark(Offset),
}

/// What a follower's fetch has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchEffect {
    /// The new high watermark, if it has advanced.
    pub high_watermark: Option<Offset>,
    /// See [`PartitionLeader::is_waited_for`].
    pub is_waited_for: bool,
    /// Whether the follower's log starts later than was known.
    pub starts_later: bool,
}

/// While all replicas are in sync, appends and fetches follow no pointer from here. What they need
/// of the membership is derived whenever that changes.
#[derive(Clone, Debug)]
#[repr(C)]
pub struct PartitionLeader<R = KafkaReplicaRules> {
    log_end_offset: Offset,
    high_watermark: Offset,
    stepped_at: MonotonicTime,
    leader_epoch: LeaderEpoch,
    /// Derived: whether the committed ISR has `min.insync.replicas`.
    has_enough: bool,
    /// Derived: whether only a different ISR would need a proposal.
    is_settled: bool,
    max_lag: Duration,
    followers: FollowerList,
    membership: Box<Membership>,
    rules: PhantomData<R>,
}

/// The state that decides on the ISR, and whatever else is rarely needed.
#[derive(Clone, Debug)]
struct Membership {
    node: NodeId,
    /// The partition's committed state, from the metadata or from a controller response.
    standing: PartitionEpochState,
    min_insync_replicas: usize,
    epoch_start: Offset,
    /// A follower with earlier records would return deleted ones if it were elected.
    log_start_offset: Offset,
    proposals: ProposalTracker,
    held: Option<HeldReplica>,
    /// The producers whose first sequence gap has been returned as retriable.
    retried_gaps: BTreeSet<ProducerId>,
}

impl<R: ReplicaRules> PartitionLeader<R> {
    /// Starts to lead; the outputs contain the first actions.
    pub fn begin(
        begin: LeadershipStart,
        now: MonotonicTime,
        outputs: &mut Vec<LeaderOutput>,
    ) -> Self {
        let LeadershipStart { node, standing, log_end_offset, high_watermark, settings } = begin;
        let unknown = |id| FollowerProgress::unknown(standing.isr.contains(&id).then_some(now));
        let followers = FollowerList::new(&standing.replicas, node, &unknown);
        let mut leader = Self {
            log_end_offset,
            high_watermark: high_watermark.min(log_end_offset),
            stepped_at: now,
            leader_epoch: standing.leader_epoch,
            has_enough: false,
            is_settled: false,
            max_lag: settings.max_lag,
            followers,
            membership: Box::new(Membership {
                node,
                standing,
                min_insync_replicas: settings.min_insync_replicas,
                epoch_start: log_end_offset,
                log_start_offset: Offset::ZERO,
                proposals: ProposalTracker::default(),
                held: None,
                retried_gaps: BTreeSet::new(),
            }),
            rules: PhantomData,
        };
        leader.derive();
        leader.step(now, LeaderInput::Tick, outputs);
        leader
    }

    pub fn step(
        &mut self,
        now: MonotonicTime,
        input: LeaderInput,
        outputs: &mut Vec<LeaderOutput>,
    ) {
        self.stepped_at = self.stepped_at.max(now);
        let high_watermark = match input {
            LeaderInput::Appended(end) => self.on_append(now, end),
            LeaderInput::Fetched(fetch) => match self.on_fetch(now, &fetch, outputs) {
                Ok(effect) => effect.high_watermark,
                Err(_) => self.decide(now, outputs),
            },
            LeaderInput::Tick => self.decide(now, outputs),
            change => {
                self.change_membership(now, change);
                self.decide(now, outputs)
            }
        };
        outputs.extend(high_watermark.map(LeaderOutput::AdvanceHighWatermark));
    }

    /// The step for [`LeaderInput::Appended`]. Returns the high watermark if it has advanced. A
    /// time before that of the last step counts as the latter.
    #[inline]
    #[must_use]
    pub fn on_append(&mut self, now: MonotonicTime, end: Offset) -> Option<Offset> {
        self.stepped_at = self.stepped_at.max(now);
        self.log_end_offset = self.log_end_offset.max(end);
        self.advance(self.stepped_at)
    }

    /// The step for [`LeaderInput::Fetched`], whose `outputs` get only proposals. A time before
    /// that of the last step counts as the latter.
    ///
    /// # Errors
    /// Those of [`Self::check_fetch`]; nothing has changed then.
    #[inline]
    pub fn on_fetch(
        &mut self,
        now: MonotonicTime,
        fetch: &FollowerFetch,
        outputs: &mut Vec<LeaderOutput>,
    ) -> Result<FetchEffect, FetchRejection> {
        let index = self.admit_fetch(fetch)?;
        self.stepped_at = self.stepped_at.max(now);
        let progress = &mut self.followers[index].progress;
        let starts_later = progress.log_start_offset < fetch.log_start_offset;
        if R::has_followed(fetch.followed_epoch, self.leader_epoch) {
            progress.note(fetch, self.stepped_at);
        }
        let high_watermark = self.decide(self.stepped_at, outputs);
        let is_waited_for = self.followers[index].is_counted;
        Ok(FetchEffect { high_watermark, is_waited_for, starts_later })
    }

    #[cold]
    fn change_membership(&mut self, now: MonotonicTime, change: LeaderInput) {
        let membership = &mut self.membership;
        match change {
            LeaderInput::LogStart(start) => {
                membership.log_start_offset = membership.log_start_offset.max(start);
            }
            LeaderInput::Learned(standing) => self.learn(standing),
            LeaderInput::Configured(settings) => {
                membership.min_insync_replicas = settings.min_insync_replicas;
                self.max_lag = settings.max_lag;
            }
            LeaderInput::Held(held) => membership.held = held,
            LeaderInput::Answered { proposal, response } => {
                self.on_response(now, proposal, response);
            }
            LeaderInput::Appended(_) | LeaderInput::Fetched(_) | LeaderInput::Tick => {}
        }
        self.derive();
    }

    /// Updates the derived fields. It must follow every change of the membership.
    #[cold]
    fn derive(&mut self) {
        let Membership { standing, proposals, .. } = &*self.membership;
        self.has_enough = R::is_enough(standing.isr.len(), self.min_in_sync());
        self.is_settled = proposals.is_settled() && !standing.is_recovering;
        for index in 0..self.followers.len() {
            let id = self.followers[index].id;
            let registered = self.peer(id).map(|peer| peer.epoch);
            let derived = (self.is_in_sync(id), self.is_counted(id), registered);
            let follower = &mut self.followers[index];
            (follower.is_in_sync, follower.is_counted, follower.registered) = derived;
        }
        self.check_invariants();
    }

    /// Proposes an ISR if that is due, and returns the high watermark if it has advanced.
    #[inline]
    fn decide(&mut self, now: MonotonicTime, outputs: &mut Vec<LeaderOutput>) -> Option<Offset> {
        let moves = |it: &Follower| match it.is_in_sync {
            true => self.lags(it, now),
            false => self.may_join(it, now),
        };
        // Proposed replicas hold back the high watermark, so the proposal comes first.
        if !self.is_settled || self.followers.iter().any(moves) {
            self.propose(now, outputs);
            self.derive();
        }
        self.advance(now)
    }

    /// When the driver has to step with [`LeaderInput::Tick`] unless another input comes first.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        let behind = self
            .followers
            .iter()
            .filter(|it| it.progress.end_offset.is_none_or(|end| end < self.log_end_offset));
        let lag_ends = behind.filter_map(|it| {
            let out_at = it.progress.caught_up_at?.plus(self.max_lag + Duration::from_millis(1));
            let is_due = match it.is_in_sync {
                true => self.membership.proposals.may_begin(out_at.max(self.stepped_at)),
                // From then on the high watermark does not wait for it.
                false => out_at > self.stepped_at,
            };
            is_due.then_some(out_at)
        });
        let retry_at = if self.is_settled { None } else { self.membership.proposals.retry_at() };
        lag_ends.chain(retry_at).min()
    }

    /// Checks whether an append is allowed.
    ///
    /// # Errors
    /// NOT_ENOUGH_REPLICAS if `acks` is −1 and the ISR is smaller than `min.insync.replicas`.
    pub fn check_append(&self, acks: i16) -> Result<(), ErrorCode> {
        if acks == -1 && !self.has_enough {
            return Err(ErrorCode::NOT_ENOUGH_REPLICAS);
        }
        Ok(())
    }

    /// Whether a producer should retry a batch that leaves a sequence gap, because the previous
    /// leader may have [rejected](super::rejected_batches) the batch before it. True at most once,
    /// and only while the producer's last record, at `last_offset`, is of an earlier leader epoch.
    pub fn retries_gap(&mut self, producer: ProducerId, last_offset: Option<Offset>) -> bool {
        !self.followers.is_empty()
            && last_offset.is_some_and(|last| last < self.membership.epoch_start)
            && self.membership.retried_gaps.insert(producer)
    }

    /// The result of an acks=all append with this end offset; none until the high watermark reaches
    /// it.
    ///
    /// # Errors
    /// NOT_ENOUGH_REPLICAS_AFTER_APPEND if the ISR has shrunk below `min.insync.replicas` since the
    /// append.
    pub fn acknowledgement(&self, end: Offset) -> Option<Result<(), ErrorCode>> {
        (self.high_watermark >= end).then(|| {
            let code = ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND;
            if self.has_enough { Ok(()) } else { Err(code) }
        })
    }

    /// Checks whether a follower's fetch may be served and counted.
    ///
    /// # Errors
    /// FENCED_LEADER_EPOCH or UNKNOWN_LEADER_EPOCH if it names another leader epoch (KIP-320);
    /// UNKNOWN_LEADER_EPOCH if this leader does not know the follower as a replica yet, so that it
    /// retries; NOT_LEADER_OR_FOLLOWER if the broker has registered again since (KIP-903).
    pub fn check_fetch(&self, fetch: &FollowerFetch) -> Result<(), FetchRejection> {
        self.admit_fetch(fetch).map(drop)
    }

    /// Checks a fetch, and returns the index of its follower.
    #[inline]
    fn admit_fetch(&self, fetch: &FollowerFetch) -> Result<usize, FetchRejection> {
        let own = self.leader_epoch;
        if !R::is_of_epoch(fetch.leader_epoch, own) {
            return Err(match fetch.leader_epoch < own {
                true => ErrorCode::FENCED_LEADER_EPOCH,
                false => ErrorCode::UNKNOWN_LEADER_EPOCH,
            });
        }
        let Some(index) = self.followers.iter().position(|it| it.id == fetch.follower) else {
            return Err(ErrorCode::UNKNOWN_LEADER_EPOCH);
        };
        let known = &self.followers[index];
        if !R::is_current(fetch.broker_epoch, known.registered.max(known.progress.broker_epoch)) {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        Ok(index)
    }

    /// Adopts newer metadata. A state with a different leader epoch belongs to another leader, and
    /// one with an earlier partition epoch is older than the controller's last response.
    fn learn(&mut self, learned: PartitionEpochState) {
        if learned.leader_epoch != self.leader_epoch {
            return;
        }
        if learned.peers != self.membership.standing.peers {
            self.membership.proposals.learn();
        }
        for follower in self.followers.iter_mut() {
            if let Some(peer) = learned.peers.get(&follower.id) {
                follower.progress.registered(peer.epoch);
            }
        }
        if learned.partition_epoch > self.membership.standing.partition_epoch {
            let known = |id| self.followers.find(id).map(|it| it.progress.clone());
            let progress_of = |id| known(id).unwrap_or_default();
            self.followers = FollowerList::new(&learned.replicas, self.node(), &progress_of);
            self.membership.proposals.end();
            let before = std::mem::replace(&mut self.membership.standing, learned);
            self.note_removed_from_isr(&before.isr);
        } else {
            self.membership.standing.peers = learned.peers;
        }
    }

    fn on_response(
        &mut self,
        now: MonotonicTime,
        id: ProposalId,
        response: Result<CommittedIsr, ErrorCode>,
    ) {
        if id.leader_epoch != self.leader_epoch {
            return;
        }
        let is_awaited = self.membership.proposals.is_awaited(id.attempt);
        match response {
            Ok(decided) if decided.leader_epoch != id.leader_epoch => {
                self.fail(now, is_awaited, ErrorCode::FENCED_LEADER_EPOCH);
            }
            Ok(decided) if decided.partition_epoch > self.membership.standing.partition_epoch => {
                self.membership.standing.partition_epoch = decided.partition_epoch;
                let before = std::mem::replace(&mut self.membership.standing.isr, decided.isr);
                self.note_removed_from_isr(&before);
                self.membership.standing.is_recovering = decided.is_recovering;
                self.membership.proposals.end();
            }
            // Apache Kafka's controller keeps the partition epoch if a proposal changes nothing, so
            // such a response also completes the proposal.
            Ok(decided) if decided.partition_epoch == self.membership.standing.partition_epoch => {
                if is_awaited {
                    self.membership.proposals.end();
                }
            }
            Ok(_) => self.fail(now, is_awaited, ErrorCode::INVALID_UPDATE_VERSION),
            Err(code) => self.fail(now, is_awaited, code),
        }
    }

    /// Requires a new fetch from a replica that left the ISR before it can rejoin. Otherwise a
    /// stopped follower that holds enough records would leave and rejoin as fast as the controller
    /// responds.
    fn note_removed_from_isr(&mut self, before: &[NodeId]) {
        for Follower { id, progress, .. } in self.followers.iter_mut() {
            if before.contains(id) && !self.membership.standing.isr.contains(id) {
                progress.leave_isr();
            }
        }
    }

    fn fail(&mut self, now: MonotonicTime, is_awaited: bool, code: ErrorCode) {
        if !is_awaited {
            return;
        }
        self.membership.proposals.fail(code, now);
        if !R::keeps_rejected() {
            self.membership.proposals.end();
        }
    }

    /// Proposes the desired ISR if it differs from the committed one. It also proposes an unchanged
    /// ISR to cancel an earlier proposal: the new partition epoch makes that one invalid.
    #[cold]
    fn propose(&mut self, now: MonotonicTime, outputs: &mut Vec<LeaderOutput>) {
        if !self.membership.proposals.may_begin(now) {
            return;
        }
        let wanted = self.wanted(now);
        let is_same = wanted == self.membership.standing.isr;
        if is_same
            && !self.membership.proposals.adds_replicas()
            && !self.membership.standing.is_recovering
        {
            self.membership.proposals.stop_retrying();
            return;
        }
        let is_known = |id| self.is_in_sync(id) || self.followers.find(id).is_some();
        assert!(wanted.iter().copied().all(is_known), "a proposal adds a node without a replica");
        let attempt = self.membership.proposals.begin(&wanted, &self.membership.standing.isr);
        let isr = wanted.into_iter().map(|id| (id, self.broker_epoch(id))).collect();
        let leader_epoch = self.leader_epoch;
        outputs.push(LeaderOutput::Propose(IsrProposal {
            id: ProposalId { leader_epoch, attempt },
            partition_epoch: self.membership.standing.partition_epoch,
            isr,
            // A leader has nothing to recover after an unclean election: its log is authoritative.
            is_recovering: false,
        }));
    }

    /// The desired ISR: in-sync replicas that do not lag, and replicas that may join.
    fn wanted(&self, now: MonotonicTime) -> Vec<NodeId> {
        let joins = |it: &&Follower| !it.is_in_sync && self.may_join(it, now);
        let stays = |id: &NodeId| self.followers.find(*id).is_none_or(|it| !self.lags(it, now));
        let stay = self.membership.standing.isr.iter().copied().filter(stays);
        stay.chain(self.followers.iter().filter(joins).map(|it| it.id)).collect()
    }

    fn lags(&self, follower: &Follower, now: MonotonicTime) -> bool {
        !follower.progress.is_caught_up(self.log_end_offset, now, self.max_lag)
    }

    #[cold]
    fn may_join(&self, follower: &Follower, now: MonotonicTime) -> bool {
        let progress = &follower.progress;
        let has_enough = progress
            .end_offset
            .is_some_and(|end| R::may_join(end, self.high_watermark, self.membership.epoch_start));
        has_enough
            && progress.log_start_offset >= self.membership.log_start_offset
            && progress.has_fetched_since
            && progress.is_fetching(now, self.max_lag)
            && self.is_eligible(follower, now)
    }

    /// Whether the controller would accept it, as far as is known: its broker is active,
    /// fetches with its current broker epoch, and is not held.
    fn is_eligible(&self, follower: &Follower, now: MonotonicTime) -> bool {
        let (id, fetches) = (follower.id, follower.progress.broker_epoch);
        let is_same = |peer: &ReplicaBroker| fetches.is_none_or(|epoch| epoch == peer.epoch);
        let stays_out = |held: HeldReplica| {
            let others = self.membership.standing.isr.len();
            let duty = Duty::StayInSync { others, min_in_sync: self.min_in_sync() };
            held.broker == id && !judge(held.into(), duty).is_eligible()
        };
        self.membership.proposals.may_join(now)
            && !self.membership.held.is_some_and(stays_out)
            && self.peer(id).is_some_and(|peer| peer.is_active && is_same(peer))
    }

    /// Returns the high watermark if it has advanced.
    #[inline]
    fn advance(&mut self, now: MonotonicTime) -> Option<Offset> {
        if !self.has_enough {
            return None;
        }
        let mut end = self.log_end_offset;
        for follower in self.followers.iter() {
            if follower.is_counted || self.is_about_to_join(follower, now) {
                end = end.min(follower.progress.end_offset.unwrap_or(Offset::ZERO));
            }
        }
        if end <= self.high_watermark {
            return None;
        }
        self.high_watermark = end;
        Some(end)
    }

    /// Whether the high watermark waits for it: it is in the ISR or proposed for it.
    fn is_counted(&self, id: NodeId) -> bool {
        let is_committed = self.is_in_sync(id);
        R::is_counted(is_committed, self.membership.proposals.may_be_in_sync(id, is_committed))
    }

    /// Whether it is caught up enough to join. The high watermark waits for it, else it could never
    /// join under constant load; but not for one that has been silent since it left the ISR.
    #[cold]
    fn is_about_to_join(&self, follower: &Follower, now: MonotonicTime) -> bool {
        R::may_be_joining(follower.progress.has_fetched_since)
            && !self.lags(follower, now)
            && self.is_eligible(follower, now)
    }

    fn is_in_sync(&self, id: NodeId) -> bool {
        self.membership.standing.isr.contains(&id)
    }

    fn peer(&self, id: NodeId) -> Option<&ReplicaBroker> {
        self.membership.standing.peers.get(&id)
    }

    /// The broker epoch to propose for a replica: for followers the one that they fetched with.
    fn broker_epoch(&self, id: NodeId) -> Option<BrokerEpoch> {
        match self.followers.find(id) {
            Some(follower) => follower.progress.broker_epoch,
            None => self.peer(id).map(|peer| peer.epoch),
        }
    }

    pub fn check_invariants(&self) {
        assert!(
            self.high_watermark <= self.log_end_offset,
            "the high watermark is above the log end"
        );
        assert!(
            self.membership.epoch_start <= self.log_end_offset,
            "the leader epoch starts above the log end"
        );
        assert!(self.is_in_sync(self.membership.node), "the leader is not in the ISR");
        assert!(self.followers.find(self.node()).is_none(), "the leader is its own follower");
    }
}

impl<R: ReplicaRules> PartitionLeader<R> {
    pub fn node(&self) -> NodeId {
        self.membership.node
    }

    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Returns the start offset of this leader epoch. While the high watermark is below it, some
    /// acknowledged records may be above the high watermark, so requests for the latest offset are
    /// rejected (KIP-207).
    pub fn epoch_start(&self) -> Offset {
        self.membership.epoch_start
    }

    /// The partition's committed state as far as this leader knows.
    pub fn standing(&self) -> &PartitionEpochState {
        &self.membership.standing
    }

    /// The maximal ISR: all replicas that the high watermark waits for, because the controller may
    /// have accepted them.
    pub fn maximal_isr(&self) -> Vec<NodeId> {
        let counted = |id: &&NodeId| **id == self.membership.node || self.is_counted(**id);
        self.membership.standing.replicas.iter().filter(counted).copied().collect()
    }

    /// Whether the high watermark waits for a follower, because it is in the ISR or proposed for
    /// it.
    pub fn is_waited_for(&self, follower: NodeId) -> bool {
        self.followers.find(follower).map_or_else(|| self.is_counted(follower), |it| it.is_counted)
    }

    /// The lowest log start offset of the leader, which is given, and of the followers that are
    /// live or could be elected. With fewer than `min.insync.replicas` in sync, a replica outside
    /// the ISR may be eligible (KIP-966), so all count.
    pub fn low_watermark(&self, log_start_offset: Offset) -> Offset {
        let counts = |id: NodeId| {
            !self.has_enough || self.is_counted(id) || self.peer(id).is_some_and(|it| it.is_active)
        };
        let counted = self.followers().filter(|(id, _)| counts(*id));
        counted.map(|(_, progress)| progress.log_start_offset).fold(log_start_offset, Offset::min)
    }

    pub fn followers(&self) -> impl Iterator<Item = (NodeId, &FollowerProgress)> {
        self.followers.iter().map(|it| (it.id, &it.progress))
    }

    /// The effective `min.insync.replicas`: at most the number of replicas.
    pub fn min_in_sync(&self) -> usize {
        configs::min_in_sync(
            self.membership.min_insync_replicas,
            self.membership.standing.replicas.len(),
        )
    }

    /// The in-sync followers from which a consumer could read this offset, for
    /// [`rack_aware`](super::read_replica::rack_aware).
    pub fn read_replicas(&self, fetch_offset: Offset) -> Vec<ReadReplica> {
        let has = |progress: &FollowerProgress, end: Offset| {
            end >= fetch_offset && progress.log_start_offset <= fetch_offset
        };
        let in_sync = self.followers.iter().filter(|it| it.is_in_sync);
        let found = in_sync.filter_map(|Follower { id, progress, .. }| {
            let end_offset = progress.end_offset.filter(|end| has(progress, *end))?;
            let rack = self.peer(*id).and_then(|peer| peer.rack.clone());
            Some(ReadReplica { node: *id, rack, end_offset, caught_up_at: progress.caught_up_at })
        });
        found.collect()
    }
}

#[cfg(test)]
mod tests;
