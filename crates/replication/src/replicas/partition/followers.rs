//! A leader's view of its followers: their fetches, their ISR membership and their lag.
//!
//! Fetches, leader ticks and metrics each visit all partitions of the broker. They skip a partition
//! whose lock is stuck, so that the others make progress.

use std::time::Duration;

use milena_cluster::liveness::HeldReplica;
use milena_cluster::replica::read_replica::ReadReplica;
use milena_cluster::replica::{CommittedIsr, FollowerFetch, LeaderInput, ProposalId};
use milena_cluster::time::MonotonicTime;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Offset};
use milena_runtime::system::thread_work::Work;
use milena_runtime::system::watched_lock::WatchedGuard;

use super::super::replica_state::ReplicaState;
use super::Partition;

/// A partition as its leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeadView {
    /// How many replicas have to be in sync for acks=all.
    pub min_in_sync: usize,
    /// Each follower's lag, in offsets.
    pub lags: Vec<(NodeId, i64)>,
}

impl Partition {
    /// Records a follower's fetch. The follower's log matches this one up to its fetch offset.
    /// While the partition lock is stuck the fetch is ignored; the next one counts. Returns
    /// whether the follower [gates the high watermark](Self::gates_high_watermark).
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER, FENCED_LEADER_EPOCH or UNKNOWN_LEADER_EPOCH if the fetch is for
    /// another leader or epoch, or predates the latest registration of the follower's broker.
    pub fn fetched_by(&self, fetch: FollowerFetch, now: MonotonicTime) -> Result<bool, ErrorCode> {
        let Some(mut state) = self.lock_unless_stuck(Work::ServeFollower) else {
            return Ok(false);
        };
        let effect = state.fetched(&self.context, &fetch, now)?;
        drop(state);
        if effect.high_watermark.is_some() || effect.starts_later {
            self.progress.wake();
        }
        Ok(effect.is_waited_for)
    }

    /// Whether acknowledgements wait for this follower, in which case it is never throttled.
    pub fn gates_high_watermark(&self, follower: NodeId) -> bool {
        let state = self.lock_unless_stuck(Work::ServeFollower);
        state.is_some_and(|state| state.leader().is_ok_and(|it| it.is_waited_for(follower)))
    }

    /// Returns the replica from which a consumer should read this offset, if not this one
    /// (KIP-392).
    pub fn preferred_replica(
        &self,
        fetch_offset: Offset,
        choose: impl FnOnce(&[ReadReplica]) -> Option<NodeId>,
    ) -> Option<NodeId> {
        let state = self.lock_unless_stuck(Work::ServeFollower)?;
        let replicas = state.leader().ok()?.read_replicas(fetch_offset);
        drop(state);
        choose(&replicas)
    }

    /// Handles the controller's response to this leader's proposal, or an error if none will
    /// arrive.
    pub fn on_response(&self, proposal: ProposalId, response: Result<CommittedIsr, ErrorCode>) {
        let input = LeaderInput::Answered { proposal, response };
        self.state.lock(Work::ServeFollower).step(&self.context, input);
        self.progress.wake();
    }

    /// Sets the follower that is kept out of the ISR. Returns false if the partition lock is stuck.
    pub fn hold_follower(&self, held: Option<HeldReplica>) -> bool {
        let Some(state) = self.lock_unless_stuck(Work::ServeFollower) else { return false };
        self.step_leader(state, LeaderInput::Held(held));
        true
    }

    /// Ticks the leader and returns its next deadline.
    pub fn tick(&self) -> Option<MonotonicTime> {
        self.step_leader(self.lock_unless_stuck(Work::ServeFollower)?, LeaderInput::Tick)
    }

    fn step_leader(
        &self,
        mut state: WatchedGuard<'_, ReplicaState>,
        input: LeaderInput,
    ) -> Option<MonotonicTime> {
        let has_moved = state.step(&self.context, input);
        let deadline = state.leader().ok().and_then(|leader| leader.deadline());
        drop(state);
        if has_moved {
            self.progress.wake();
        }
        deadline
    }

    /// Returns the followers that acknowledgements are waiting for, and how long each has lagged.
    /// Empty if another thread holds the partition lock.
    pub fn awaited_followers(&self) -> Vec<(NodeId, Duration)> {
        let Some(state) = self.state.try_lock(Work::Describe) else { return Vec::new() };
        let Ok(leader) = state.leader() else { return Vec::new() };
        let (end, now) = (state.log.log_end_offset(), self.context.clock().now());
        if leader.high_watermark() >= end {
            return Vec::new();
        }
        let followers = leader.followers().filter(|(id, _)| leader.is_waited_for(*id));
        followers
            .filter(|(_, progress)| progress.end_offset.is_none_or(|offset| offset < end))
            .map(|(id, _)| (id, now.since(state.caught_up_at(id).unwrap_or(now))))
            .collect()
    }

    /// Returns the followers that have lagged for longer than `after`, with their lag in offsets
    /// and its duration. Empty if another thread holds the partition lock.
    pub fn slow_followers(&self, after: Duration) -> Vec<(NodeId, i64, Duration)> {
        let Some(state) = self.state.try_lock(Work::Describe) else { return Vec::new() };
        let Ok(leader) = state.leader() else { return Vec::new() };
        let (end, now) = (state.log.log_end_offset(), self.context.clock().now());
        let slow = leader.followers().filter_map(|(id, progress)| {
            // Without a time it has not caught up since its start, and may be about to.
            let lacks_for = now.since(state.caught_up_at(id)?);
            let lacks = end.0 - progress.end_offset?.0;
            (lacks > 0 && lacks_for > after).then_some((id, lacks, lacks_for))
        });
        slow.collect()
    }

    /// The partition as its leader sees it; none where this broker does not lead it, or its lock
    /// is stuck.
    pub fn lead_view(&self) -> Option<LeadView> {
        let state = self.lock_unless_stuck(Work::ServeFollower)?;
        let leader = state.leader().ok()?;
        let end = state.log.log_end_offset();
        let lag = |offset: Offset| end.0.saturating_sub(offset.0).max(0);
        let lags = leader.followers().map(|(id, progress)| {
            (id, lag(progress.end_offset.unwrap_or(state.log.log_start_offset())))
        });
        Some(LeadView { min_in_sync: leader.min_in_sync(), lags: lags.collect() })
    }
}
