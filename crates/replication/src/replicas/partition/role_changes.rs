//! Role changes from the metadata: this broker becomes a partition's leader or follower, or stops
//! hosting it.

use std::sync::atomic::Ordering;

use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::replica::follower::{FollowerInput, LeaderAndEpoch, PartitionFollower};
use milena_cluster::replica::{LeaderInput, LeaderSettings, LeadershipStart, PartitionEpochState};
use milena_protocol::ids::{LeaderEpoch, NodeId};
use milena_runtime::system::clock::WallClock;
use milena_runtime::system::thread_work::Work;
use milena_storage::{AppendError, LogConfig, StorageError};

use super::super::partition_waiters::PartitionWaiters;
use super::super::planted::MirrorBug;
use super::super::replica_state::ReplicaState;
use super::super::role::{FollowerState, ReplicaRole};
use super::Partition;
use crate::replicas::leader::fence::ReplicaFence;
use crate::replicas::leader::promotion::finish_promotion;

impl Partition {
    /// Becomes the leader, or updates the leader's state from the metadata. Blocks if the log must
    /// be on stable storage before it is acknowledged.
    ///
    /// # Errors
    /// On a disk error; another broker must lead.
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

    /// Notifies the leader of the partition's state and its brokers. Does nothing on a follower.
    pub fn learn(&self, standing: PartitionEpochState) {
        self.state.lock(Work::ChangeRole).step(&self.context, LeaderInput::Learned(standing));
        self.progress.wake();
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
        self.lost_records().skip_offsets_of_former_leader(state, epoch);
        if standing.is_recovering {
            self.lost_records().note_unclean_election(state, epoch)?;
        }
        state.log.set_followed_epoch(epoch);
        self.begin_epoch(state, epoch)?;
        if self.is_durable() {
            // A leader counts its whole log as durable, but after a crash some of it may not be
            // synced.
            state.log.flush()?;
            // It may commit these records without writing one that would sync the followed epoch.
            if standing.replicas.len() > 1
                && state.log.high_watermark() < state.log.log_end_offset()
            {
                state.log.flush_handle().flush_marks()?;
            }
        }
        let log_end_offset = state.log.log_end_offset();
        self.leadership.begin_epoch(log_end_offset);
        self.inherited.begin_epoch(log_end_offset);
        let high_watermark = state.log.high_watermark();
        let start = LeadershipStart { node, standing, log_end_offset, high_watermark, settings };
        state.begin_to_lead(&self.context, start);
        self.set_leadership(LeaderAndEpoch { leader: node, epoch });
        Ok(())
    }

    /// Begins a leader epoch in the log, unless the log has the epochs of another cluster.
    fn begin_epoch(
        &self,
        state: &mut ReplicaState,
        epoch: LeaderEpoch,
    ) -> Result<(), StorageError> {
        if self.is_mirror() && !MirrorBug::BeginsEpoch.is_planted() {
            state.log.forget_unwritten_epochs();
            return Ok(());
        }
        state.log.begin_epoch(epoch);
        let Some(duties) = state.mirror.promotion else { return Ok(()) };
        let finished = finish_promotion(&mut state.log, duties, epoch, WallClock.now());
        state.log_changed();
        match finished {
            Ok(()) => Ok(()),
            Err(AppendError::Storage(error)) => Err(error),
            Err(error) => {
                error!(partition = %self, %error, "cannot end the transactions of a former source");
                Ok(())
            }
        }
    }

    /// Becomes a follower of a leader, or waits for one. Returns whether that is a change. Blocks
    /// if the log must be on stable storage before it is acknowledged.
    pub fn follow(&self, leadership: LeaderAndEpoch) -> Result<bool, StorageError> {
        let mut state = self.state.lock(Work::ChangeRole);
        let is_known = match &state.role {
            ReplicaRole::Retired => true,
            // A new partition epoch under the same leader does not concern followers.
            ReplicaRole::Following(following) => {
                following.machine.as_ref().map(PartitionFollower::leadership) == Some(leadership)
            }
            ReplicaRole::Leading(_) => false,
        };
        if is_known || leadership.epoch < self.leader_epoch() {
            return Ok(false);
        }
        state.log.forget_unwritten_epochs();
        // Step down even if the flush fails: records accepted from here on would be lost.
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

    /// Notes that this follower is in the ISR of a leader epoch, with a complete log.
    pub(crate) fn note_in_sync(&self, epoch: LeaderEpoch) {
        let mut state = self.state.lock(Work::ChangeRole);
        if let Some(machine) = state.following_mut().and_then(|it| it.machine.as_mut()) {
            machine.step(FollowerInput::InSync(epoch), &mut Vec::new());
        }
    }

    /// Takes the partition out of service: pending requests fail, and the log is left untouched.
    pub fn retire(&self) {
        let mut state = self.state.lock(Work::ChangeRole);
        state.step_down(ReplicaRole::Retired);
        self.set_leadership(LeaderAndEpoch { leader: NodeId::NONE, epoch: self.leader_epoch() });
        self.is_retired.store(true, Ordering::Release);
        drop(state);
        self.wake_all();
    }

    pub(crate) fn fence(&self) -> &ReplicaFence {
        &self.leadership.fence
    }

    /// Keeps the replica from leading in an epoch that the image has ended, and fails the requests
    /// that wait for it. Takes no lock that a hung disk can hold.
    pub(crate) fn fence_if_outdated(&self, image: &MetadataImage) {
        let known = image.partition(self.topic_id(), self.index());
        self.fence().require_epoch(known.map_or(LeaderEpoch(i32::MAX), |it| it.leader_epoch));
        if self.is_fenced() {
            self.fence().raised.notify_waiters();
            self.context.leadership_changed();
            self.wake_all();
        }
    }

    /// Whether the published metadata has a leader epoch that this replica has yet to begin.
    pub fn is_fenced(&self) -> bool {
        self.leadership.is_fenced()
    }

    /// Applies a topic's new configuration.
    pub fn configure(&self, config: LogConfig, settings: LeaderSettings) {
        let mut state = self.state.lock(Work::ChangeRole);
        self.settings.set_config(&mut state, config);
        state.step(&self.context, LeaderInput::Configured(settings));
        self.update_durability(&mut state);
        drop(state);
        self.progress.wake();
    }

    /// Sets whether a reassignment relies on this replica to replace another. If so, it syncs every
    /// record from now on. The periodic sync covers the earlier ones.
    pub fn set_replacement(&self, is_replacement: bool) {
        let mut state = self.state.lock(Work::ChangeRole);
        if state.replacement_from.is_some() == is_replacement {
            return;
        }
        state.replacement_from = is_replacement.then(|| state.log.log_end_offset());
        let has_moved = self.update_durability(&mut state);
        drop(state);
        if has_moved {
            self.progress.wake();
        }
    }

    /// Whether it replaces another replica in a leader epoch, and has synced all records from
    /// before that.
    pub(crate) fn is_synced_replacement(&self, epoch: LeaderEpoch) -> bool {
        // In this order, because an election puts the log in doubt before the epoch changes.
        if self.leader_epoch() < epoch || self.may_lack_records() || self.reader().has_failed() {
            return false;
        }
        let Some(state) = self.lock_unless_stuck(Work::Describe) else { return false };
        let end = state.replacement_from.map(|from| from.min(state.log.log_end_offset()));
        end.is_some_and(|end| self.syncs.flushed_offset() >= end)
    }

    /// Returns whether the high watermark has moved.
    fn update_durability(&self, state: &mut ReplicaState) -> bool {
        let has_ended = self.settings.publish_durability(state);
        // Records that were waiting for a sync can be acknowledged immediately.
        let end = state.log.log_end_offset();
        has_ended && state.step(&self.context, LeaderInput::Appended(end))
    }

    pub(super) fn set_leadership(&self, leadership: LeaderAndEpoch) {
        if self.leadership.set(self.context.node(), leadership) {
            self.context.leadership_changed();
        }
        self.notify_tiering();
    }

    pub(super) fn wake_all(&self) {
        PartitionWaiters::wake_all([&self.progress, &self.log_end_waiters]);
    }
}
