//! A partition as the metadata has it: this broker leads it, follows another one, or has nothing to
//! do with it any more.

use std::sync::atomic::Ordering;

use milena_cluster::replica::follower::{LeaderAndEpoch, PartitionFollower};
use milena_cluster::replica::{LeaderInput, LeaderSettings, LeadershipStart, PartitionEpochState};
use milena_protocol::ids::NodeId;
use milena_storage::{LogConfig, StorageError};

use super::super::partition_waiters::PartitionWaiters;
use super::super::replica_state::ReplicaState;
use super::super::role::{FollowerState, ReplicaRole};
use super::Partition;
use crate::system::thread_work::Work;

impl Partition {
    /// Leads from now on, as the metadata has it; or goes on to lead, and learns what is new.
    /// Blocks where all that is in the log has to be on stable storage before it counts.
    ///
    /// # Errors
    /// When the disk refuses; another broker has to lead.
    pub fn lead(
        &self,
        standing: PartitionEpochState,
        settings: LeaderSettings,
    ) -> Result<(), StorageError> {
        let mut state = self.state.lock(Work::ChangeRole);
        match &state.role {
            ReplicaRole::Retired => return Ok(()),
            ReplicaRole::Leading(leading)
                if leading.machine.leader_epoch() == standing.leader_epoch =>
            {
                state.step(&self.context, LeaderInput::Learned(standing));
            }
            _ => self.begin_to_lead(&mut state, standing, settings)?,
        }
        drop(state);
        self.wake_all();
        Ok(())
    }

    /// Lets a leader learn of the partition and of its brokers; a follower need not know.
    pub fn learn(&self, standing: PartitionEpochState) {
        let has_moved =
            self.state.lock(Work::ChangeRole).step(&self.context, LeaderInput::Learned(standing));
        if has_moved {
            self.progress.wake();
        }
    }

    fn begin_to_lead(
        &self,
        state: &mut ReplicaState,
        standing: PartitionEpochState,
        settings: LeaderSettings,
    ) -> Result<(), StorageError> {
        let (node, epoch) = (self.context.node(), standing.leader_epoch);
        if epoch < self.leader_epoch() {
            return Ok(());
        }
        if self.is_durable() {
            // A leader counts all of its log as its own. After a kill some of it may not be synced.
            state.log.flush()?;
        }
        state.log.begin_epoch(epoch);
        let log_end_offset = state.log.log_end_offset();
        self.leadership.begin_epoch(log_end_offset);
        let high_watermark = state.log.high_watermark();
        let start = LeadershipStart { node, standing, log_end_offset, high_watermark, settings };
        state.begin_to_lead(&self.context, start);
        self.set_leadership(LeaderAndEpoch { leader: node, epoch });
        Ok(())
    }

    /// Follows a leader from now on, or waits for one. Answers whether that is news. Blocks where
    /// all that is in the log has to be on stable storage before it counts.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn follow(&self, leadership: LeaderAndEpoch) -> Result<bool, StorageError> {
        let mut state = self.state.lock(Work::ChangeRole);
        let is_known = match &state.role {
            ReplicaRole::Retired => true,
            // The same leader in another partition epoch: nothing that its followers need to know.
            ReplicaRole::Following(following) => {
                following.machine.as_ref().map(PartitionFollower::leadership) == Some(leadership)
            }
            ReplicaRole::Leading(_) => false,
        };
        if is_known || leadership.epoch < self.leader_epoch() {
            return Ok(false);
        }
        state.log.forget_unwritten_epochs();
        // Also where the disk refuses: records that this broker takes from here on would be lost.
        state.step_down(ReplicaRole::Following(FollowerState::default()));
        self.set_leadership(leadership);
        let flushed = if self.is_durable() { state.log.flush() } else { Ok(()) };
        if flushed.is_ok() {
            state.role = ReplicaRole::Following(FollowerState::begin(&state.log, leadership));
        }
        drop(state);
        self.wake_all();
        flushed.map(|()| true)
    }

    /// Takes it out of service: requests that wait are refused, and the log is left alone.
    pub fn retire(&self) {
        let mut state = self.state.lock(Work::ChangeRole);
        state.step_down(ReplicaRole::Retired);
        self.set_leadership(LeaderAndEpoch { leader: NodeId::NONE, epoch: self.leader_epoch() });
        self.is_retired.store(true, Ordering::Release);
        drop(state);
        self.wake_all();
    }

    /// Applies a topic's new configuration.
    pub fn configure(&self, config: LogConfig, settings: LeaderSettings) {
        let mut state = self.state.lock(Work::ChangeRole);
        let need_no_sync = self.commit.configure(&config);
        state.log.set_config(config);
        let mut has_moved = state.step(&self.context, LeaderInput::Configured(settings));
        if need_no_sync {
            // What was waiting for its sync counts at once.
            let end = state.log.log_end_offset();
            has_moved |= state.step(&self.context, LeaderInput::Appended(end));
        }
        drop(state);
        if has_moved {
            self.progress.wake();
        }
    }

    fn set_leadership(&self, leadership: LeaderAndEpoch) {
        if self.leadership.set(self.context.node(), leadership) {
            self.context.leadership_changed();
        }
    }

    fn wake_all(&self) {
        PartitionWaiters::wake_all([&self.progress, &self.log_end_waiters]);
    }
}
