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

use std::marker::PhantomData;
use std::time::Duration;

use milena_base::collections::{OrdMap, OrdSet};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, NodeId, Offset, ProducerId};

use super::partition_state::{PartitionEpochState, ReplicaBroker};
use super::progress::{FetchRejection, FollowerFetch, FollowerProgress};
use super::proposal::{CommittedIsr, IsrProposal, ProposalId, ProposalTracker};
use super::read_replica::ReadReplica;
use super::rules::{KafkaReplicaRules, ReplicaRules};
use crate::configs;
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
    /// The follower that the controller keeps out of the ISR because of its disk, if any.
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

#[derive(Clone, Debug)]
pub struct PartitionLeader<R = KafkaReplicaRules> {
    node: NodeId,
    /// The partition's committed state, from the metadata or from a controller response.
    standing: PartitionEpochState,
    settings: LeaderSettings,
    epoch_start: Offset,
    /// A follower with earlier records would return deleted ones if it were elected.
    log_start_offset: Offset,
    log_end_offset: Offset,
    high_watermark: Offset,
    followers: OrdMap<NodeId, FollowerProgress>,
    proposals: ProposalTracker,
    held: Option<HeldReplica>,
    /// The producers whose first sequence gap has been returned as retriable.
    retried_gaps: OrdSet<ProducerId>,
    stepped_at: MonotonicTime,
    rules: PhantomData<R>,
}

impl<R: ReplicaRules> PartitionLeader<R> {
    /// Starts to lead; the outputs contain the first actions.
    pub fn begin(
        begin: LeadershipStart,
        now: MonotonicTime,
        outputs: &mut Vec<LeaderOutput>,
    ) -> Self {
        let LeadershipStart { node, standing, log_end_offset, high_watermark, settings } = begin;
        let followers = standing.replicas.iter().filter(|id| **id != node).map(|id| {
            let in_sync_at = standing.isr.contains(id).then_some(now);
            (*id, FollowerProgress::unknown(in_sync_at))
        });
        let mut leader = Self {
            node,
            settings,
            epoch_start: log_end_offset,
            log_start_offset: Offset::ZERO,
            log_end_offset,
            high_watermark: high_watermark.min(log_end_offset),
            followers: followers.collect(),
            proposals: ProposalTracker::default(),
            held: None,
            retried_gaps: OrdSet::new(),
            standing,
            stepped_at: now,
            rules: PhantomData,
        };
        leader.step(now, LeaderInput::Tick, outputs);
        leader
    }

    pub fn step(
        &mut self,
        now: MonotonicTime,
        input: LeaderInput,
        outputs: &mut Vec<LeaderOutput>,
    ) {
        let is_append = matches!(input, LeaderInput::Appended(_));
        self.stepped_at = self.stepped_at.max(now);
        match input {
            LeaderInput::Appended(end) => self.log_end_offset = self.log_end_offset.max(end),
            LeaderInput::LogStart(start) => {
                self.log_start_offset = self.log_start_offset.max(start)
            }
            LeaderInput::Fetched(fetch) => self.fetched(now, &fetch),
            LeaderInput::Learned(standing) => self.learn(standing),
            LeaderInput::Configured(settings) => self.settings = settings,
            LeaderInput::Held(held) => self.held = held,
            LeaderInput::Answered { proposal, response } => {
                self.on_response(now, proposal, response)
            }
            LeaderInput::Tick => {}
        }
        // Proposed replicas hold back the high watermark, so the proposal comes first.
        if !is_append {
            self.propose(now, outputs);
        }
        self.advance(now, outputs);
        self.check_invariants();
    }

    /// When the driver has to step with [`LeaderInput::Tick`] unless another input comes first.
    pub fn deadline(&self) -> Option<MonotonicTime> {
        let behind = self
            .followers
            .iter()
            .filter(|(_, it)| it.end_offset.is_none_or(|end| end < self.log_end_offset));
        let lag_ends = behind.filter_map(|(id, it)| {
            let out_at = it.caught_up_at?.plus(self.settings.max_lag + Duration::from_millis(1));
            let is_due = match self.is_in_sync(*id) {
                true => self.proposals.may_begin(out_at.max(self.stepped_at)),
                // From then on the high watermark does not wait for it.
                false => out_at > self.stepped_at,
            };
            is_due.then_some(out_at)
        });
        lag_ends.chain(self.proposals.retry_at()).min()
    }

    /// Checks whether an append is allowed.
    ///
    /// # Errors
    /// NOT_ENOUGH_REPLICAS if `acks` is −1 and the ISR is smaller than `min.insync.replicas`.
    pub fn check_append(&self, acks: i16) -> Result<(), ErrorCode> {
        if acks == -1 && !self.has_enough() {
            return Err(ErrorCode::NOT_ENOUGH_REPLICAS);
        }
        Ok(())
    }

    /// Whether a producer should retry a batch that leaves a sequence gap, because the previous
    /// leader may have [rejected](super::rejected_batches) the batch before it. True at most once,
    /// and only while the producer's last record, at `last_offset`, is of an earlier leader epoch.
    pub fn retries_gap(&mut self, producer: ProducerId, last_offset: Option<Offset>) -> bool {
        !self.followers.is_empty()
            && last_offset.is_some_and(|last| last < self.epoch_start)
            && self.retried_gaps.insert(producer)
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
            if self.has_enough() { Ok(()) } else { Err(code) }
        })
    }

    /// Checks whether a follower's fetch may be served and counted.
    ///
    /// # Errors
    /// FENCED_LEADER_EPOCH or UNKNOWN_LEADER_EPOCH if it names another leader epoch (KIP-320);
    /// UNKNOWN_LEADER_EPOCH if this leader does not know the follower as a replica yet, so that it
    /// retries; NOT_LEADER_OR_FOLLOWER if the broker has registered again since (KIP-903).
    pub fn check_fetch(&self, fetch: &FollowerFetch) -> Result<(), FetchRejection> {
        let own = self.standing.leader_epoch;
        if !R::is_of_epoch(fetch.leader_epoch, own) {
            return Err(match fetch.leader_epoch < own {
                true => ErrorCode::FENCED_LEADER_EPOCH,
                false => ErrorCode::UNKNOWN_LEADER_EPOCH,
            });
        }
        let Some(progress) = self.followers.get(&fetch.follower) else {
            return Err(ErrorCode::UNKNOWN_LEADER_EPOCH);
        };
        let registered = self.peer(fetch.follower).map(|peer| peer.epoch);
        if !R::is_current(fetch.broker_epoch, registered.max(progress.broker_epoch)) {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        Ok(())
    }

    fn fetched(&mut self, now: MonotonicTime, fetch: &FollowerFetch) {
        let has_followed = R::has_followed(fetch.followed_epoch, self.standing.leader_epoch);
        if !has_followed || self.check_fetch(fetch).is_err() {
            return;
        }
        if let Some(progress) = self.followers.get_mut(&fetch.follower) {
            progress.note(fetch, now);
        }
    }

    /// Adopts newer metadata. A state with a different leader epoch belongs to another leader, and
    /// one with an earlier partition epoch is older than the controller's last response.
    fn learn(&mut self, learned: PartitionEpochState) {
        if learned.leader_epoch != self.standing.leader_epoch {
            return;
        }
        if learned.peers != self.standing.peers {
            self.proposals.learn();
        }
        for (id, peer) in &learned.peers {
            if let Some(progress) = self.followers.get_mut(id) {
                progress.registered(peer.epoch);
            }
        }
        if learned.partition_epoch > self.standing.partition_epoch {
            self.followers.retain(|id, _| learned.replicas.contains(id));
            for id in learned.replicas.iter().filter(|id| **id != self.node) {
                self.followers.entry(*id).or_default();
            }
            self.proposals.end();
            let before = std::mem::replace(&mut self.standing, learned);
            self.note_removed_from_isr(&before.isr);
        } else {
            self.standing.peers = learned.peers;
        }
    }

    fn on_response(
        &mut self,
        now: MonotonicTime,
        id: ProposalId,
        response: Result<CommittedIsr, ErrorCode>,
    ) {
        if id.leader_epoch != self.standing.leader_epoch {
            return;
        }
        let is_awaited = self.proposals.is_awaited(id.attempt);
        match response {
            Ok(decided) if decided.leader_epoch != id.leader_epoch => {
                self.fail(now, is_awaited, ErrorCode::FENCED_LEADER_EPOCH);
            }
            Ok(decided) if decided.partition_epoch > self.standing.partition_epoch => {
                self.standing.partition_epoch = decided.partition_epoch;
                let before = std::mem::replace(&mut self.standing.isr, decided.isr);
                self.note_removed_from_isr(&before);
                self.standing.is_recovering = decided.is_recovering;
                self.proposals.end();
            }
            // Apache Kafka's controller keeps the partition epoch if a proposal changes nothing, so
            // such a response also completes the proposal.
            Ok(decided) if decided.partition_epoch == self.standing.partition_epoch => {
                if is_awaited {
                    self.proposals.end();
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
        for id in before.iter().filter(|id| !self.standing.isr.contains(id)) {
            if let Some(progress) = self.followers.get_mut(id) {
                progress.leave_isr();
            }
        }
    }

    fn fail(&mut self, now: MonotonicTime, is_awaited: bool, code: ErrorCode) {
        if !is_awaited {
            return;
        }
        self.proposals.fail(code, now);
        if !R::keeps_rejected() {
            self.proposals.end();
        }
    }

    /// Proposes the desired ISR if it differs from the committed one. It also proposes an unchanged
    /// ISR to cancel an earlier proposal: the new partition epoch makes that one invalid.
    fn propose(&mut self, now: MonotonicTime, outputs: &mut Vec<LeaderOutput>) {
        if !self.proposals.may_begin(now) {
            return;
        }
        let wanted = self.wanted(now);
        let is_same = wanted == self.standing.isr;
        if is_same && !self.proposals.adds_replicas() && !self.standing.is_recovering {
            self.proposals.stop_retrying();
            return;
        }
        let is_known = |id| self.is_in_sync(id) || self.followers.contains_key(&id);
        assert!(wanted.iter().copied().all(is_known), "a proposal adds a node without a replica");
        let attempt = self.proposals.begin(&wanted, &self.standing.isr);
        let isr = wanted.into_iter().map(|id| (id, self.broker_epoch(id))).collect();
        let leader_epoch = self.standing.leader_epoch;
        outputs.push(LeaderOutput::Propose(IsrProposal {
            id: ProposalId { leader_epoch, attempt },
            partition_epoch: self.standing.partition_epoch,
            isr,
            // A leader has nothing to recover after an unclean election: its log is authoritative.
            is_recovering: false,
        }));
    }

    /// The desired ISR: in-sync replicas that do not lag, and replicas that may join.
    fn wanted(&self, now: MonotonicTime) -> Vec<NodeId> {
        let joins_now = |id: &NodeId| !self.is_in_sync(*id) && self.may_join(*id, now);
        let stay = self.standing.isr.iter().copied().filter(|id| !self.lags(*id, now));
        stay.chain(self.followers.keys().copied().filter(joins_now)).collect()
    }

    fn lags(&self, id: NodeId, now: MonotonicTime) -> bool {
        let (end, max_lag) = (self.log_end_offset, self.settings.max_lag);
        self.followers.get(&id).is_some_and(|it| !it.is_caught_up(end, now, max_lag))
    }

    fn may_join(&self, id: NodeId, now: MonotonicTime) -> bool {
        let Some(progress) = self.followers.get(&id) else { return false };
        let has_enough = progress
            .end_offset
            .is_some_and(|end| R::may_join(end, self.high_watermark, self.epoch_start));
        has_enough
            && progress.log_start_offset >= self.log_start_offset
            && progress.has_fetched_since
            && progress.is_fetching(now, self.settings.max_lag)
            && self.is_eligible(id, now)
    }

    /// Whether the controller would accept it, as far as is known: its broker is active,
    /// fetches with its current broker epoch, and is not held.
    fn is_eligible(&self, id: NodeId, now: MonotonicTime) -> bool {
        let fetches = self.followers.get(&id).and_then(|progress| progress.broker_epoch);
        let is_same = |peer: &ReplicaBroker| fetches.is_none_or(|epoch| epoch == peer.epoch);
        let stays_out = |held: HeldReplica| {
            held.broker == id && held.stays_out(self.standing.isr.len(), self.min_in_sync())
        };
        self.proposals.may_join(now)
            && !self.held.is_some_and(stays_out)
            && self.peer(id).is_some_and(|peer| peer.is_active && is_same(peer))
    }

    fn advance(&mut self, now: MonotonicTime, outputs: &mut Vec<LeaderOutput>) {
        if !self.has_enough() {
            return;
        }
        let mut end = self.log_end_offset;
        for (id, progress) in &self.followers {
            if self.is_counted(*id) || self.is_about_to_join(*id, progress, now) {
                end = end.min(progress.end_offset.unwrap_or(Offset::ZERO));
            }
        }
        if end > self.high_watermark {
            self.high_watermark = end;
            outputs.push(LeaderOutput::AdvanceHighWatermark(end));
        }
    }

    /// Whether the high watermark waits for it: it is in the ISR or proposed for it.
    fn is_counted(&self, id: NodeId) -> bool {
        let is_committed = self.is_in_sync(id);
        R::is_counted(is_committed, self.proposals.may_be_in_sync(id, is_committed))
    }

    /// Whether it is caught up enough to join. The high watermark waits for it, else it could never
    /// join under constant load; but not for one that has been silent since it left the ISR.
    fn is_about_to_join(
        &self,
        id: NodeId,
        progress: &FollowerProgress,
        now: MonotonicTime,
    ) -> bool {
        R::may_be_joining(progress.has_fetched_since)
            && progress.is_caught_up(self.log_end_offset, now, self.settings.max_lag)
            && self.is_eligible(id, now)
    }

    fn is_in_sync(&self, id: NodeId) -> bool {
        self.standing.isr.contains(&id)
    }

    fn has_enough(&self) -> bool {
        R::is_enough(self.standing.isr.len(), self.min_in_sync())
    }

    fn peer(&self, id: NodeId) -> Option<&ReplicaBroker> {
        self.standing.peers.get(&id)
    }

    /// The broker epoch to propose for a replica: for followers the one that they fetched with.
    fn broker_epoch(&self, id: NodeId) -> Option<BrokerEpoch> {
        match self.followers.get(&id) {
            Some(progress) => progress.broker_epoch,
            None => self.peer(id).map(|peer| peer.epoch),
        }
    }

    pub fn check_invariants(&self) {
        assert!(
            self.high_watermark <= self.log_end_offset,
            "the high watermark is above the log end"
        );
        assert!(
            self.epoch_start <= self.log_end_offset,
            "the leader epoch starts above the log end"
        );
        assert!(self.is_in_sync(self.node), "the leader is not in the ISR");
        assert!(!self.followers.contains_key(&self.node), "the leader is its own follower");
    }
}

impl<R: ReplicaRules> PartitionLeader<R> {
    pub fn node(&self) -> NodeId {
        self.node
    }

    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.standing.leader_epoch
    }

    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Returns the start offset of this leader epoch. While the high watermark is below it, some
    /// acknowledged records may be above the high watermark, so requests for the latest offset are
    /// rejected (KIP-207).
    pub fn epoch_start(&self) -> Offset {
        self.epoch_start
    }

    /// The partition's committed state as far as this leader knows.
    pub fn standing(&self) -> &PartitionEpochState {
        &self.standing
    }

    /// The maximal ISR: all replicas that the high watermark waits for, because the controller may
    /// have accepted them.
    pub fn maximal_isr(&self) -> Vec<NodeId> {
        let counted = |id: &&NodeId| **id == self.node || self.is_counted(**id);
        self.standing.replicas.iter().filter(counted).copied().collect()
    }

    /// Whether the high watermark waits for a follower, because it is in the ISR or proposed for
    /// it.
    pub fn is_waited_for(&self, follower: NodeId) -> bool {
        self.is_counted(follower)
    }

    /// The lowest log start offset of the leader, which is given, and of the followers that are
    /// live or could be elected. With fewer than `min.insync.replicas` in sync, a replica outside
    /// the ISR may be eligible (KIP-966), so all count.
    pub fn low_watermark(&self, log_start_offset: Offset) -> Offset {
        let counts = |id: NodeId| {
            !self.has_enough()
                || self.is_counted(id)
                || self.peer(id).is_some_and(|it| it.is_active)
        };
        let counted = self.followers.iter().filter(|(id, _)| counts(**id));
        counted.map(|(_, progress)| progress.log_start_offset).fold(log_start_offset, Offset::min)
    }

    pub fn followers(&self) -> impl Iterator<Item = (NodeId, &FollowerProgress)> {
        self.followers.iter().map(|(id, progress)| (*id, progress))
    }

    /// The effective `min.insync.replicas`: at most the number of replicas.
    pub fn min_in_sync(&self) -> usize {
        configs::min_in_sync(self.settings.min_insync_replicas, self.standing.replicas.len())
    }

    /// The in-sync followers from which a consumer could read this offset, for
    /// [`rack_aware`](super::read_replica::rack_aware).
    pub fn read_replicas(&self, fetch_offset: Offset) -> Vec<ReadReplica> {
        let has = |progress: &FollowerProgress, end: Offset| {
            end >= fetch_offset && progress.log_start_offset <= fetch_offset
        };
        let in_sync = self.followers.iter().filter(|(id, _)| self.is_in_sync(**id));
        let found = in_sync.filter_map(|(id, progress)| {
            let end_offset = progress.end_offset.filter(|end| has(progress, *end))?;
            let rack = self.peer(*id).and_then(|peer| peer.rack.clone());
            Some(ReadReplica { node: *id, rack, end_offset, caught_up_at: progress.caught_up_at })
        });
        found.collect()
    }
}

#[cfg(test)]
mod tests;
