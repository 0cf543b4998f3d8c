//! Continues the log of a replica at the end of the bucket.

use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_protocol::record::control::{ControlType, end_transaction_marker};
use milena_runtime::system::clock::WallClock;
use milena_runtime::system::thread_work::Work;
use milena_runtime::system::watched_lock::WatchedLock;
use milena_storage::{
    ActiveProducer, AppendContext, AppendError, AppendOrigin, EpochEntry, Log, LogCut, StorageError,
};

use super::super::partition_waiters::PartitionWaiters;
use super::super::replica_state::ReplicaState;
use super::super::role::{FollowerState, ReplicaRole, is_blank};
use super::super::tier_link::TierLink;
use super::identity::PartitionIdentity;

/// The changes that the bucket makes to a log. Each checks the replica's role under the partition's
/// lock, so none changes the records of a leader.
pub struct TierCuts<'a> {
    pub(super) name: &'a PartitionIdentity,
    pub(super) state: &'a WatchedLock<ReplicaState>,
    pub(super) tier: &'a TierLink,
    pub(super) progress: &'a PartitionWaiters,
}

impl TierCuts<'_> {
    /// Replaces the log's leader epochs, if this replica leads in `epoch` or is about to. Returns
    /// whether it has replaced them.
    pub fn replace_epochs(&self, epoch: LeaderEpoch, entries: &[EpochEntry]) -> bool {
        let mut state = self.state.lock(Work::ChangeRole);
        let is_leading = state.leader().is_ok_and(|leader| leader.leader_epoch() == epoch);
        let is_current = is_leading || self.is_waiting(&state, epoch);
        if is_current {
            state.log.replace_epochs(entries);
        }
        is_current
    }

    /// Continues a follower's log at a cut, unless it has got that far. Returns whether it did.
    /// Its records from `unbacked` on are quarantined. Blocks.
    pub fn follow_from_cut(
        &self,
        cut: &LogCut,
        unbacked: Option<Offset>,
    ) -> Result<bool, StorageError> {
        let mut state = self.state.lock(Work::Follow);
        let ReplicaState { log, role: ReplicaRole::Following(following), .. } = &mut *state else {
            return Ok(false);
        };
        let Some(leadership) = following.machine.as_ref().map(|it| it.leadership()) else {
            return Ok(false);
        };
        if log.log_end_offset() >= cut.end && !is_blank(log) {
            return Ok(false);
        }
        if let Some(offset) = unbacked {
            self.quarantine(log, offset)?;
        }
        let started = log.start_at_cut(cut, WallClock.now());
        *following = FollowerState::begin(log, leadership);
        state.log_changed();
        state.high_watermark_moved();
        drop(state);
        self.progress.wake();
        started.map(|()| true)
    }

    /// Replaces the log of a replica that is about to lead in `epoch` with a cut, and aborts the
    /// `open` transactions in their order. Its records from `diverged` on are quarantined. Blocks.
    pub fn lead_from_cut(
        &self,
        epoch: LeaderEpoch,
        diverged: Offset,
        cut: &LogCut,
        open: &[ActiveProducer],
    ) -> Result<(), StorageError> {
        let (mut state, now) = (self.state.lock(Work::ChangeRole), WallClock.now());
        if !self.is_waiting(&state, epoch) {
            return Ok(());
        }
        let log = &mut state.log;
        self.quarantine(log, diverged)?;
        log.start_at_cut(cut, now)?;
        append_aborts(&mut state, epoch, open)
    }

    /// Keeps the records that the bucket lacks before a log is emptied, and reports committed ones.
    fn quarantine(&self, log: &mut Log, from: Offset) -> Result<(), StorageError> {
        let Some(kept) = log.quarantine_from(from, WallClock.now())? else { return Ok(()) };
        let (from, last) = (kept.from, kept.end.plus(-1));
        let loss = format!("offsets {from} to {last} differ from the bucket, and are quarantined");
        warn!(partition = %self.name, "{loss}");
        if kept.is_committed { log.report_loss(&loss) } else { Ok(()) }
    }

    /// Aborts transactions in their order, on a replica that is about to lead in `epoch`. Blocks.
    pub fn abort_before_leading(
        &self,
        epoch: LeaderEpoch,
        open: &[ActiveProducer],
    ) -> Result<(), StorageError> {
        let mut state = self.state.lock(Work::ChangeRole);
        if self.is_waiting(&state, epoch) { append_aborts(&mut state, epoch, open) } else { Ok(()) }
    }

    fn is_waiting(&self, state: &ReplicaState, epoch: LeaderEpoch) -> bool {
        state.following().is_some_and(|following| following.machine.is_none())
            && self.tier.awaited_epoch() == Some(epoch)
    }
}

fn append_aborts(
    state: &mut ReplicaState,
    leader_epoch: LeaderEpoch,
    open: &[ActiveProducer],
) -> Result<(), StorageError> {
    assert!(state.leader().is_err(), "an append bypasses the leader's state machine");
    let now = WallClock.now();
    let context = AppendContext { leader_epoch, now, origin: AppendOrigin::Coordinator };
    for producer in open {
        let (id, coordinator_epoch) = (producer.producer_id, producer.coordinator_epoch.max(0));
        let abort = ControlType::Abort;
        let marker =
            end_transaction_marker(abort, id, producer.producer_epoch, coordinator_epoch, now);
        if let Ok(marker) = marker
            && let Err(AppendError::Storage(error)) = state.log.append_as_leader(&marker, context)
        {
            return Err(error);
        }
    }
    state.log_changed();
    state.high_watermark_moved();
    Ok(())
}
