//! A partition whose log may lack records that it had.

use std::path::PathBuf;
use std::sync::atomic::Ordering;

use milena_cluster::metadata::image::ZOOKEEPER_TOPIC;
use milena_cluster::replica::comparison::{EpochStart, LogExtent, LogSummary, MAX_REPORTED_EPOCHS};
use milena_cluster::replica::follower::{LeaderAndEpoch, LogPosition};
use milena_cluster::replica::incomplete::{FormerEnd, OwnLog};
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use milena_runtime::system::blocking_calls::check_may_block;
use milena_runtime::system::clock::WallClock;
use milena_runtime::system::thread_work::Work;
use milena_storage::{IncompleteLog, Log, StorageError};

use super::super::replica_state::ReplicaState;
use super::super::role::{FollowerState, ReplicaRole, position};
use super::{NextLeader, Partition};

/// Ends the line of a loss that concerns the partition, and not only this replica.
const LOST_EVERYWHERE: &str = "no replica had them";

impl Partition {
    /// Whether its log may lack committed records, so that it must not lead.
    pub fn may_lack_records(&self) -> bool {
        self.may_lack_records.load(Ordering::Acquire)
    }

    /// Marks the log as one that may lack records that other replicas have, also across restarts.
    pub fn mark_incomplete(&self) {
        self.may_lack_records.store(true, Ordering::Release);
        if let Err(error) = self.state.lock(Work::ChangeRole).log.mark_incomplete() {
            error!(partition = %self, %error, "cannot mark the log as incomplete");
        }
    }

    /// Notes that the log is from an earlier process. Only the controller knows whether it may
    /// lack records: a directory that was restored from a backup shows no sign of that.
    pub(crate) fn note_restart(&self) {
        self.awaits_first_leader.store(true, Ordering::Release);
    }

    /// Notes that the partition has a leader. Returns whether it is the first since the restart.
    pub(crate) fn note_leader(&self) -> bool {
        self.awaits_first_leader.swap(false, Ordering::AcqRel)
    }

    /// Keeps the replica from leading until it is marked as complete, in this process only.
    pub(crate) fn doubt_log(&self) {
        self.may_lack_records.store(true, Ordering::Release);
    }

    /// Marks the log as complete: it has caught up, or no replica has more.
    pub fn mark_complete(&self) {
        self.may_lack_records.store(false, Ordering::Release);
        if let Err(error) = self.state.lock(Work::ChangeRole).log.mark_complete() {
            warn!(partition = %self, %error, "cannot mark the log as complete");
        }
    }

    /// Covers the offsets of lost records at the end of the log, before this replica leads in
    /// `epoch` without them.
    pub(crate) fn skip_lost_offsets(&self, epoch: LeaderEpoch, now: Timestamp) {
        if !self.tolerates_gaps() {
            return;
        }
        let mut state = self.state.lock(Work::ChangeRole);
        if let Err(error) = state.log.skip_lost_offsets(epoch, now) {
            error!(partition = %self, %error, "the offsets of lost records may be reused");
        }
        state.log_changed();
    }

    /// Covers the offsets that only the previous leader had and has lost, before this replica leads
    /// in `epoch`. That leader has reported them.
    pub(super) fn skip_offsets_of_former_leader(
        &self,
        state: &mut ReplicaState,
        epoch: LeaderEpoch,
    ) {
        let Some(end) = state.log.reserved_end() else { return };
        let log = &mut state.log;
        let skipped =
            if self.tolerates_gaps() { log.skip_to(end, epoch, WallClock.now()) } else { Ok(()) };
        // The reservation has to outlast a power cut that undoes the skip.
        match skipped.and_then(|()| Ok(log.flush()?)) {
            Ok(()) => log.release_offsets(),
            Err(error) => error!(partition = %self, %error, "lost offsets may be reused"),
        }
        state.log_changed();
    }

    /// Notes that another replica has all committed records of a log that was lost whole.
    pub(crate) fn forget_lost_tail(&self) {
        self.state.lock(Work::ChangeRole).log.forget_lost_tail();
    }

    /// Counts committed records that a restart of the machine has taken as lost.
    pub(crate) fn expect_end_before_reboot(&self) {
        if let Err(error) = self.state.lock(Work::ChangeRole).log.expect_end_before_reboot() {
            error!(partition = %self, %error, "cannot mark the log as incomplete");
        }
    }

    /// Appends the records that only the write buffer or sync journal has kept of the only replica,
    /// and reports those before them as lost.
    pub(crate) fn salvage_records(&self, now: Timestamp) {
        if !self.tolerates_gaps() {
            return;
        }
        let mut state = self.state.lock(Work::ChangeRole);
        while let Some(batches) = state.log.find_salvage().into_iter().next() {
            let (from, last) = (state.log.log_end_offset(), batches.offsets.start.plus(-1));
            if from <= last {
                let aborted = describe_aborted(&state.log);
                self.write_report(
                    &state.log,
                    &format!("offsets {from} to {last} are lost{aborted}"),
                );
            }
            if let Err(error) = state.log.append_salvaged(&batches, now) {
                error!(partition = %self, %error, "cannot restore the newest records");
                break;
            }
        }
        state.log_changed();
    }

    /// The ZooKeeper service's replay rejects a gap, and its clients see zxids instead of offsets.
    /// A mirror fetches lost records from its source again.
    fn tolerates_gaps(&self) -> bool {
        &**self.topic() != ZOOKEEPER_TOPIC && !self.is_mirror()
    }

    /// Publishes the last stable offset again, which damage may have held back. With
    /// `has_no_copy`, idempotent producers stop waiting for a repair.
    pub(crate) fn note_inspection(&self, has_no_copy: bool) {
        self.gate().run(|| {
            let mut state = self.state.lock(Work::Describe);
            if has_no_copy {
                state.log.accept_damage();
            }
            state.log_changed();
            drop(state);
            self.progress.wake();
        })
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
        let state = self.lock_unless_stuck(Work::Follow)?;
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
            Err(error) => error!(partition = %self, %error, "cannot empty the log"),
        }
        *following = FollowerState::begin(log, leadership);
        state.log_changed();
    }

    /// Returns the file in which `report_loss` has reported records, until an operator
    /// deletes it. Blocks.
    pub fn unacknowledged_loss(&self) -> Option<PathBuf> {
        check_may_block("read a state file");
        let path = self.state.lock(Work::Describe).log.loss_report_path();
        std::fs::read_to_string(&path).ok()?.contains(LOST_EVERYWHERE).then_some(path)
    }

    /// Reports the records that no replica has, given that the best log ends at `best_end`.
    pub(crate) fn report_loss(&self, best_end: Offset, leader: NextLeader) {
        let state = self.state.lock(Work::ChangeRole);
        let log = &state.log;
        let IncompleteLog { expected_end, is_start_lost, is_tail_lost, .. } =
            log.incomplete().unwrap_or_default();
        let start = log
            .missing_start()
            .filter(|_| leader == NextLeader::This && is_start_lost)
            .map(|from| format!("offsets {from} to {} are lost", log.log_start_offset().plus(-1)));
        let aborted = match leader {
            NextLeader::This if log.has_lost_only_unsynced() => String::new(),
            NextLeader::This => describe_aborted(log),
            // That replica knows which ones.
            NextLeader::Other { skips_offsets: true } => " (open transactions are aborted)".into(),
            NextLeader::Other { skips_offsets: false } => String::new(),
        };
        let end = expected_end.filter(|end| *end > best_end).map(|end| {
            let last = end.plus(-1);
            format!("offsets {best_end} to {last} are lost, and any later ones{aborted}")
        });
        let tail = (is_tail_lost && end.is_none()).then(|| {
            format!(
                "offsets from {best_end} on may be lost with the write buffer, the sync journal or \
                 the log's directory{aborted}"
            )
        });
        let refill = if self.is_mirror() { " (the link copies what its source has)" } else { "" };
        start.iter().for_each(|loss| self.write_report(log, loss));
        end.iter().chain(&tail).for_each(|loss| self.write_report(log, &format!("{loss}{refill}")));
    }

    /// Reports damage that no repair can undo, until an operator deletes the report. Blocks.
    pub(crate) fn report_damage(&self, description: &str) -> Result<(), StorageError> {
        error!(partition = %self, "{description}");
        self.gate().run(|| self.state.lock(Work::Describe).log.report_loss(description))
    }

    fn write_report(&self, log: &Log, loss: &str) {
        let (partition, report) = (self.to_string(), log.loss_report_path());
        error!(
            partition,
            report = %report.display(),
            "{loss}: no available replica has them. Restore them from their source if you can, \
             then delete the report"
        );
        if let Err(error) = log.report_loss(&format!("{loss}: {LOST_EVERYWHERE}")) {
            error!(partition, %error, "cannot write the report of lost records");
        }
    }
}

/// The leader and its log start offset, if it has the missing start of a log and all the rest.
fn refetch_source(log: &Log, following: &FollowerState) -> Option<(LeaderAndEpoch, Offset)> {
    log.missing_start()?;
    let leader_start = following.leader_log_start.filter(|it| *it < log.log_start_offset())?;
    let has_records = following.leader_high_watermark >= Some(log.high_watermark());
    has_records.then_some((following.machine.as_ref()?.leadership(), leader_start))
}

/// Names the open transactions of a log, which are aborted because their markers may be lost.
fn describe_aborted(log: &Log) -> String {
    let first = log.producers().iter().filter_map(|it| it.transaction_start_offset).min();
    let describe = |first| format!(" (open transactions, the first at {first}, are aborted)");
    first.map(describe).unwrap_or_default()
}
