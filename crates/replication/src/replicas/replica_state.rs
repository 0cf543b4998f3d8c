//! The state guarded by a partition's lock: its log, this broker's role, and the state derived from
//! both.
//!
//! Nothing here waits, wakes or locks: the lock holder does that after releasing the lock.

use milena_cluster::mirror::role::{MirrorRole, WriteAccess};
use milena_cluster::replica::{
    FetchEffect, FollowerFetch, LeaderInput, LeaderOutput, LeadershipStart, PartitionEpochState,
    PartitionLeader,
};
use milena_cluster::time::MonotonicTime;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Offset, ProducerId};
use milena_runtime::system::disk_gate::DiskGate;
use milena_runtime::telemetry::names::PartitionName;
use milena_storage::Log;

use super::context::{PartitionProposal, ReplicaContext};
use super::event_digest::PartitionEvent;
use super::fetch_barrier::FetchBarrier;
use super::role::{FollowerState, LeaderState, NextFetch, ReplicaFetch, ReplicaRole};
use crate::replicas::leader::pending_acks::PendingAcks;
use crate::replicas::leader::stable_offset::StableOffsetTracker;
use crate::replicas::leader::transaction_gate::TransactionGate;

/// A partition's log and role, and the state that must change together with them.
///
/// The fields that every append and fetch uses lie between the lock and the start of the log.
#[derive(Debug)]
#[repr(C)]
pub(super) struct ReplicaState {
    pub(super) barrier: FetchBarrier,
    /// The gate of the log's directory.
    pub(super) gate: DiskGate,
    pub(super) stable: StableOffsetTracker,
    pub(super) acks: PendingAcks,
    pub(super) role: ReplicaRole,
    pub(super) log: Log,
    pub(super) transactions: TransactionGate,
    /// As of the latest metadata, whose leader epoch may not have begun yet.
    pub(super) mirror: MirrorRole,
    /// The log end offset at which a reassignment began to rely on this replica to replace another.
    pub(super) replacement_from: Option<Offset>,
    /// Whether nobody else has led since this replica was the last in sync. Only logs of
    /// transactions track it.
    pub(super) was_last_in_sync: bool,
}

impl ReplicaState {
    /// Creates the state for a newly opened log, as a follower without a leader.
    pub(super) fn new(log: Log, gate: DiskGate) -> Self {
        let mut stable = StableOffsetTracker::new(log.first_open_transaction_offset());
        stable.publish(log.high_watermark());
        Self {
            barrier: FetchBarrier::new(log.log_end_offset()),
            replacement_from: None,
            was_last_in_sync: false,
            log,
            gate,
            role: ReplicaRole::Following(FollowerState::default()),
            transactions: TransactionGate::default(),
            acks: PendingAcks::default(),
            stable,
            mirror: MirrorRole::default(),
        }
    }

    /// Returns the leader's state machine.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER where this broker does not lead.
    pub(super) fn leader(&self) -> Result<&PartitionLeader, ErrorCode> {
        match &self.role {
            ReplicaRole::Leading(leading) => Ok(&leading.machine),
            ReplicaRole::Following(_) | ReplicaRole::Retired => {
                Err(ErrorCode::NOT_LEADER_OR_FOLLOWER)
            }
        }
    }

    /// Who may append, if this broker leads.
    pub(super) fn write_access(&self) -> Option<WriteAccess> {
        let ReplicaRole::Leading(leading) = &self.role else { return None };
        Some(leading.access)
    }

    /// Returns when a follower last had all records, if this broker leads and knows.
    pub(super) fn caught_up_at(&self, follower: NodeId) -> Option<MonotonicTime> {
        let ReplicaRole::Leading(LeaderState { machine, idle_until, .. }) = &self.role else {
            return None;
        };
        let (_, progress) = machine.followers().find(|(id, _)| *id == follower)?;
        let is_in_sync = machine.standing().isr.contains(&follower);
        progress.caught_up_at.map(|at| if is_in_sync { at.max(*idle_until) } else { at })
    }

    /// Returns the follower state, if this broker is a follower.
    pub(super) fn following(&self) -> Option<&FollowerState> {
        match &self.role {
            ReplicaRole::Following(following) => Some(following),
            ReplicaRole::Leading(_) | ReplicaRole::Retired => None,
        }
    }

    /// As [`ReplicaState::following`], but mutable.
    pub(super) fn following_mut(&mut self) -> Option<&mut FollowerState> {
        match &mut self.role {
            ReplicaRole::Following(following) => Some(following),
            ReplicaRole::Leading(_) | ReplicaRole::Retired => None,
        }
    }

    /// Returns what a follower fetches next, once its syncs and its throttle allow it.
    #[inline]
    pub(super) fn next_fetch(&self, now: MonotonicTime) -> NextFetch {
        match self.following().map_or(NextFetch::Never, |following| following.next(now)) {
            // These two change outside the state machine.
            NextFetch::Now(ask) => NextFetch::Now(ReplicaFetch {
                log_start_offset: self.log.log_start_offset(),
                reserved_end: self.log.reserved_end().unwrap_or(Offset::NONE),
                ..ask
            }),
            other => other,
        }
    }

    /// Becomes the leader with the current log.
    pub(super) fn begin_to_lead(&mut self, context: &ReplicaContext, start: LeadershipStart) {
        let mut outputs = Vec::new();
        let (appended_end, idle_until) = (start.log_end_offset, context.clock().now());
        let machine = PartitionLeader::begin(start, idle_until, &mut outputs);
        let leading = LeaderState { machine, access: self.mirror.access, appended_end, idle_until };
        self.role = ReplicaRole::Leading(leading);
        self.transactions = TransactionGate::default();
        self.execute(context, outputs);
        self.step(context, LeaderInput::LogStart(self.log.log_start_offset()));
    }

    /// See [`PartitionLeader::retries_gap`].
    pub(super) fn retries_gap(&mut self, producer: ProducerId) -> bool {
        let ReplicaRole::Leading(leading) = &mut self.role else { return false };
        leading.machine.retries_gap(producer, self.log.last_offset_of(producer))
    }

    /// Stops leading or following. Pending requests fail, because another leader may have different
    /// records at their offsets.
    pub(super) fn step_down(&mut self, role: ReplicaRole) {
        assert!(!matches!(role, ReplicaRole::Leading(_)), "a leader would reject its own appends");
        self.role = role;
        self.acks.reject(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        self.transactions = TransactionGate::default();
    }

    /// Reports the end of the records that may be committed, if this broker leads. Returns whether
    /// the high watermark has moved.
    #[inline]
    pub(super) fn appended(&mut self, end: Offset, now: MonotonicTime) -> bool {
        let ReplicaRole::Leading(leading) = &mut self.role else { return false };
        if leading.machine.high_watermark() >= leading.appended_end {
            leading.idle_until = leading.idle_until.max(now);
        }
        leading.appended_end = end;
        let Some(high_watermark) = leading.machine.on_append(now, end) else { return false };
        self.commit(high_watermark);
        true
    }

    /// Records a follower's fetch.
    ///
    /// # Errors
    /// Those of [`Self::leader`] and [`PartitionLeader::check_fetch`].
    #[inline]
    pub(super) fn fetched(
        &mut self,
        context: &ReplicaContext,
        fetch: &FollowerFetch,
        now: MonotonicTime,
    ) -> Result<FetchEffect, ErrorCode> {
        let ReplicaRole::Leading(leading) = &mut self.role else {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        };
        let mut proposals = Vec::new();
        let effect = leading.machine.on_fetch(now, fetch, &mut proposals)?;
        if !proposals.is_empty() {
            self.execute(context, proposals);
        }
        if let Some(high_watermark) = effect.high_watermark {
            self.commit(high_watermark);
        }
        Ok(effect)
    }

    /// Steps the leader's state machine, if this broker leads, and executes its outputs. Returns
    /// whether the high watermark has moved.
    pub(super) fn step(&mut self, context: &ReplicaContext, input: LeaderInput) -> bool {
        let ReplicaRole::Leading(leading) = &mut self.role else { return false };
        let now = context.clock().now();
        if let LeaderInput::Appended(end) = input {
            return self.appended(end, now);
        }
        let mut outputs = Vec::new();
        let before = leading.machine.standing().isr.len();
        leading.machine.step(now, input, &mut outputs);
        let PartitionEpochState { replicas, isr, .. } = leading.machine.standing();
        if before != isr.len() {
            let missing = replicas.iter().filter(|id| !isr.contains(id)).copied().collect();
            let name = PartitionName(self.log.topic(), self.log.partition());
            context.digest().note(PartitionEvent::InSyncChanged { missing }, &name);
            context.count_isr_change(before, isr.len());
        }
        self.execute(context, outputs)
    }

    #[cold]
    fn execute(&mut self, context: &ReplicaContext, outputs: Vec<LeaderOutput>) -> bool {
        let mut has_moved = false;
        for output in outputs {
            match output {
                LeaderOutput::Propose(proposal) => context.propose(PartitionProposal {
                    topic_id: self.log.topic_id(),
                    index: self.log.partition(),
                    proposal,
                }),
                LeaderOutput::AdvanceHighWatermark(high_watermark) => {
                    self.commit(high_watermark);
                    has_moved = true;
                }
            }
        }
        has_moved
    }

    fn commit(&mut self, high_watermark: Offset) {
        self.gate.run(|| self.log.update_high_watermark(high_watermark));
        self.high_watermark_moved();
    }

    /// Updates the last stable offset after an append or truncation. Must be called before more is
    /// acknowledged, so that `read_committed` consumers never see undecided records.
    pub(super) fn log_changed(&mut self) {
        self.stable.update(&self.log);
    }

    /// Handles a new high watermark: exposes more records to consumers and acknowledges appends.
    pub(super) fn high_watermark_moved(&mut self) {
        let high_watermark = self.log.high_watermark();
        self.stable.publish(high_watermark);
        self.acks.reached(high_watermark);
    }
}
