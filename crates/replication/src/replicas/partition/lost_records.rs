//! Accounts for records that no replica has: reports them, and keeps their offsets from reuse.

use std::path::PathBuf;

use milena_cluster::metadata::image::{PartitionImage, TRANSACTIONS_TOPIC, ZOOKEEPER_TOPIC};
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, Timestamp};
use milena_runtime::system::blocking_calls::check_may_block;
use milena_runtime::system::clock::WallClock;
use milena_runtime::system::disk_gate::DiskGate;
use milena_runtime::system::thread_work::Work;
use milena_runtime::system::watched_lock::WatchedLock;
use milena_storage::{AppendError, IncompleteLog, Log, StorageError};

use super::super::partition_waiters::PartitionWaiters;
use super::super::replica_state::ReplicaState;
use super::identity::PartitionIdentity;
use super::settings::PublishedSettings;

/// Ends the line of a loss that concerns the partition, and not only this replica.
const LOST_EVERYWHERE: &str = "no replica had them";

/// The replica that leads after a loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextLeader {
    This,
    Other { skips_offsets: bool },
}

/// The steps that follow a loss of records. Only a log that tolerates gaps ever skips offsets.
pub struct LostRecords<'a> {
    pub(super) name: &'a PartitionIdentity,
    pub(super) state: &'a WatchedLock<ReplicaState>,
    pub(super) settings: &'a PublishedSettings,
    pub(super) gate: &'a DiskGate,
    pub(super) progress: &'a PartitionWaiters,
}

impl LostRecords<'_> {
    /// Covers the offsets of lost records at the end of the log, before this replica leads in
    /// `epoch` without them.
    pub(crate) fn skip_lost_offsets(&self, epoch: LeaderEpoch, now: Timestamp) {
        if !self.tolerates_gaps() {
            return;
        }
        let mut state = self.state.lock(Work::ChangeRole);
        if let Err(error) = state.log.skip_lost_offsets(epoch, now) {
            error!(partition = %self.name, %error, "the offsets of lost records may be reused");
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
            Err(error) => error!(partition = %self.name, %error, "lost offsets may be reused"),
        }
        state.log_changed();
    }

    /// Notes the state of a partition that this replica, on `node`, does not lead.
    pub(crate) fn note_other_leader(&self, partition: &PartitionImage, node: NodeId) {
        if &*self.name.topic == TRANSACTIONS_TOPIC {
            let is_last = partition.last_known_elr == [node] || partition.isr == [node];
            self.state.lock(Work::ChangeRole).was_last_in_sync =
                is_last && partition.leader == NodeId::NONE;
        }
    }

    /// Leaves a gap in a log of transactions after an unclean election. Its coordinator then takes
    /// records to be lost, and lets no older decision commit a transaction that it does not know.
    pub(super) fn note_unclean_election(
        &self,
        state: &mut ReplicaState,
        epoch: LeaderEpoch,
    ) -> Result<(), StorageError> {
        // Its return after a power cut counts as unclean too, but this log is always synced.
        if &*self.name.topic != TRANSACTIONS_TOPIC || state.was_last_in_sync {
            return Ok(());
        }
        let end = state.log.log_end_offset().plus(1);
        let skipped = state.log.skip_to(end, epoch, WallClock.now());
        state.log_changed();
        match skipped {
            Ok(()) => warn!(partition = %self.name, "unclean election: its producers are fenced"),
            Err(AppendError::Storage(error)) => return Err(error),
            Err(error) => error!(partition = %self.name, %error, "cannot note an unclean election"),
        }
        Ok(())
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
                error!(partition = %self.name, %error, "cannot restore the newest records");
                break;
            }
        }
        state.log_changed();
    }

    /// The ZooKeeper service's replay rejects a gap, and its clients see zxids instead of offsets.
    /// A mirror fetches lost records from its source again.
    fn tolerates_gaps(&self) -> bool {
        &*self.name.topic != ZOOKEEPER_TOPIC && !self.settings.is_mirror()
    }

    /// Publishes the last stable offset again, which damage may have held back. With
    /// `has_no_copy`, idempotent producers stop waiting for a repair.
    pub(crate) fn note_inspection(&self, has_no_copy: bool) {
        self.gate.run(|| {
            let mut state = self.state.lock(Work::Describe);
            if has_no_copy {
                state.log.accept_damage();
            }
            state.log_changed();
            drop(state);
            self.progress.wake();
        })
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
        // The mark of a lost tail does not record its cause.
        let cause = if log.log_end_offset() == Offset(0) {
            "(the log is empty, as on a replaced disk)"
        } else {
            "with the write buffer, the sync journal or the log's directory"
        };
        let tail = (is_tail_lost && end.is_none())
            .then(|| format!("offsets from {best_end} on may be lost {cause}{aborted}"));
        let refill =
            if self.settings.is_mirror() { " (the link copies what its source has)" } else { "" };
        start.iter().for_each(|loss| self.write_report(log, loss));
        end.iter().chain(&tail).for_each(|loss| self.write_report(log, &format!("{loss}{refill}")));
    }

    /// Reports damage that no repair can undo, until an operator deletes the report. Blocks.
    pub(crate) fn report_damage(&self, description: &str) -> Result<(), StorageError> {
        error!(partition = %self.name, "{description}");
        self.gate.run(|| self.state.lock(Work::Describe).log.report_loss(description))
    }

    fn write_report(&self, log: &Log, loss: &str) {
        let (partition, report) = (self.name.to_string(), log.loss_report_path());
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

/// Names the open transactions of a log, which are aborted because their markers may be lost.
fn describe_aborted(log: &Log) -> String {
    let first = log.producers().iter().filter_map(|it| it.transaction_start_offset).min();
    let describe = |first| format!(" (open transactions, the first at {first}, are aborted)");
    first.map(describe).unwrap_or_default()
}
