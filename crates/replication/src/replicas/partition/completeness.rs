//! Tracks a log that may lack records that it had, until it is complete again.

use std::sync::atomic::{AtomicBool, Ordering};

use milena_cluster::replica::comparison::{EpochStart, LogExtent, LogSummary, MAX_REPORTED_EPOCHS};
use milena_cluster::replica::follower::{LeaderAndEpoch, LogPosition};
use milena_cluster::replica::incomplete::{FormerEnd, OwnLog};
use milena_protocol::ids::{Offset, Timestamp};
use milena_runtime::system::disk_gate::DiskGate;
use milena_runtime::system::thread_work::Work;
use milena_runtime::system::watched_lock::WatchedLock;
use milena_storage::{IncompleteLog, Log, LogReader};

use super::super::replica_state::ReplicaState;
use super::super::role::{FollowerState, ReplicaRole, position};
use super::identity::PartitionIdentity;
use super::location::is_stuck;

/// What this process knows of a log's completeness. Only [`Completeness`] changes it.
pub(super) struct CompletenessFlags {
    /// Whether the log has lost records that other replicas may have.
    may_lack_records: AtomicBool,
    /// Whether the log is from an earlier process, and the partition has had no leader since.
    awaits_first_leader: AtomicBool,
}

impl CompletenessFlags {
    pub(super) fn new(log: &Log) -> Self {
        Self {
            may_lack_records: AtomicBool::new(log.incomplete().is_some()),
            awaits_first_leader: AtomicBool::new(false),
        }
    }

    pub(super) fn may_lack_records(&self) -> bool {
        self.may_lack_records.load(Ordering::Acquire)
    }
}

/// The steps that put a log in doubt, compare it with others, and end the doubt. A replica is kept
/// from leading even if its disk cannot record the doubt.
pub struct Completeness<'a> {
    pub(super) name: &'a PartitionIdentity,
    pub(super) state: &'a WatchedLock<ReplicaState>,
    pub(super) flags: &'a CompletenessFlags,
    pub(super) reader: &'a LogReader,
    pub(super) gate: &'a DiskGate,
}

impl Completeness<'_> {
    /// Marks the log as one that may lack records that other replicas have, also across restarts.
    pub fn mark_incomplete(&self) {
        self.flags.may_lack_records.store(true, Ordering::Release);
        if let Err(error) = self.state.lock(Work::ChangeRole).log.mark_incomplete() {
            error!(partition = %self.name, %error, "cannot mark the log as incomplete");
        }
    }

    /// Notes that the log is from an earlier process. Only the controller knows whether it may
    /// lack records: a directory that was restored from a backup shows no sign of that.
    pub(crate) fn note_restart(&self) {
        self.flags.awaits_first_leader.store(true, Ordering::Release);
    }

    /// Notes that the partition has a leader. Returns whether it is the first since the restart.
    pub(crate) fn note_leader(&self) -> bool {
        self.flags.awaits_first_leader.swap(false, Ordering::AcqRel)
    }

    /// Keeps the replica from leading until it is marked as complete, in this process only.
    pub(crate) fn doubt_log(&self) {
        self.flags.may_lack_records.store(true, Ordering::Release);
    }

    /// Marks the log as complete: it has caught up, or no replica has more.
    pub fn mark_complete(&self) {
        self.flags.may_lack_records.store(false, Ordering::Release);
        if let Err(error) = self.state.lock(Work::ChangeRole).log.mark_complete() {
            warn!(partition = %self.name, %error, "cannot mark the log as complete");
        }
    }

    /// Notes that another replica has all committed records of a log that was lost whole.
    pub(crate) fn forget_lost_tail(&self) {
        self.state.lock(Work::ChangeRole).log.forget_lost_tail();
    }

    /// Counts committed records that a restart of the machine has taken as lost.
    pub(crate) fn expect_end_before_reboot(&self) {
        if let Err(error) = self.state.lock(Work::ChangeRole).log.expect_end_before_reboot() {
            error!(partition = %self.name, %error, "cannot mark the log as incomplete");
        }
    }

    /// Why the log counts as incomplete, if it does.
    pub fn incomplete(&self) -> Option<IncompleteLog> {
        self.state.lock(Work::Describe).log.incomplete()
    }

    /// The state of an incomplete log. May read the disk.
    pub(crate) fn own_log(&self, min_isr: usize) -> OwnLog {
        let state = self.state.lock(Work::Describe);
        let LogPosition { last_epoch, end_offset, high_watermark, followed_epoch, .. } =
            position(&state.log);
        let (extent, epochs) = (LogExtent { last_epoch, end_offset }, self.last_epochs());
        let IncompleteLog { expected_end, is_tail_lost, .. } =
            state.log.incomplete().unwrap_or_default();
        let unknown_offsets = if is_tail_lost { Log::UNKNOWN_TAIL_OFFSETS } else { 0 };
        OwnLog {
            former_end: FormerEnd { known: expected_end, unknown_offsets, min_isr },
            summary: LogSummary { extent, followed_epoch, high_watermark, epochs },
            has_caught_up: state.following().and_then(|it| it.lag(end_offset)) == Some(0),
            has_gap: state.log.has_gap(),
        }
    }

    /// The last leader epochs of the log, for a comparison with other logs.
    pub(crate) fn last_epochs(&self) -> Vec<EpochStart> {
        let epochs = self.reader.epochs();
        let last = epochs.iter().skip(epochs.len().saturating_sub(MAX_REPORTED_EPOCHS));
        last.map(|it| EpochStart { epoch: it.epoch, start_offset: it.start_offset }).collect()
    }

    /// Accepts the start of a log whose first segments are missing, if the leader lacks them too.
    pub(crate) fn accept_leaders_start(&self) {
        let mut state = self.state.lock(Work::Follow);
        let leader_start = state.following().and_then(|following| following.leader_log_start);
        if leader_start >= Some(state.log.log_start_offset()) {
            state.log.accept_start();
        }
    }

    /// The leader from which the whole log is due to be fetched again, because its first segments
    /// are missing and a follower can only append.
    pub(crate) fn source_of_missing_start(&self) -> Option<LeaderAndEpoch> {
        let state = self.state.lock_unless_stuck(Work::Follow, || is_stuck(self.gate))?;
        refetch_source(&state.log, state.following()?).map(|(leadership, _)| leadership)
    }

    /// Empties the log to fetch it again, if its source is the leader that has just synced its own.
    pub(crate) fn refetch_missing_start(&self, leadership: LeaderAndEpoch, now: Timestamp) {
        let mut state = self.state.lock(Work::Follow);
        let ReplicaState { log, role: ReplicaRole::Following(following), .. } = &mut *state else {
            return;
        };
        let source = refetch_source(log, following).filter(|(source, _)| *source == leadership);
        let Some((_, leader_start)) = source else { return };
        match log.truncate_fully_and_start_at(leader_start, now) {
            Ok(()) => log.accept_start(),
            Err(error) => error!(partition = %self.name, %error, "cannot empty the log"),
        }
        *following = FollowerState::begin(log, leadership);
        state.log_changed();
    }
}

/// The leader and its log start offset, if it has the missing start of a log and all the rest.
fn refetch_source(log: &Log, following: &FollowerState) -> Option<(LeaderAndEpoch, Offset)> {
    log.missing_start()?;
    let leader_start = following.leader_log_start.filter(|it| *it < log.log_start_offset())?;
    let has_records = following.leader_high_watermark >= Some(log.high_watermark());
    has_records.then_some((following.machine.as_ref()?.leadership(), leader_start))
}
