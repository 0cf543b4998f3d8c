//! What tiering does to a partition: it moves the log start, and continues the log at a cut.

use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::replica::LeaderInput;
use milena_cluster::tier::PendingSwitchOff;
use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_protocol::record::control::{ControlType, end_transaction_marker};
use milena_runtime::system::clock::WallClock;
use milena_runtime::system::thread_work::Work;
use milena_storage::{
    ActiveProducer, AppendContext, AppendError, AppendOrigin, EpochEntry, Log, LogConfig, LogCut,
    StartHandle, StorageError,
};

use super::super::log_config::KEEP_ON_DISK;
use super::super::replica_state::ReplicaState;
use super::super::role::{FollowerState, ReplicaRole, is_blank};
use super::super::tier_link::TierLink;
use super::Partition;

impl Partition {
    /// The flags that it shares with its tiering task.
    pub fn tier(&self) -> &TierLink {
        &self.tier
    }

    /// Whether the record at an offset has left the disk, and must be read from the remote tier.
    pub fn is_only_remote(&self, offset: Offset) -> bool {
        let offsets = self.reader.offsets();
        (offsets.log_start_offset..offsets.local_start_offset).contains(&offset)
    }

    /// The leader epoch, if this broker leads.
    pub fn own_epoch(&self) -> Option<LeaderEpoch> {
        // Without the lock, the epoch could be that of the next leader.
        let state = self.lock_unless_stuck(Work::Describe)?;
        state.leader().ok().map(|leader| leader.leader_epoch())
    }

    /// The end that the log had when this broker last began to lead.
    pub fn leadership_start(&self) -> Offset {
        self.leadership.epoch_start()
    }

    /// Whether the topic is tiered, as far as this replica has been told.
    pub fn is_tiered(&self) -> bool {
        self.reader.uploaded_end().is_some() && !self.tier.is_switched_off()
    }

    /// Sets whether a log whose tiering is switched off can start before its disk. Blocks.
    pub fn set_reads_bucket(&self, reads_bucket: bool) {
        let mut state = self.state.lock(Work::ChangeRole);
        if self.tier.is_switched_off() {
            let local_retention = reads_bucket.then_some(KEEP_ON_DISK);
            let config = LogConfig { local_retention, ..LogConfig::clone(&state.log.config()) };
            state.log.set_config(config);
        }
    }

    /// Whether the log is empty and knows of no earlier record.
    pub fn is_blank(&self) -> bool {
        is_blank(&self.state.lock(Work::Describe).log)
    }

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

    /// The producers whose open transaction began before the first record on the disk. Only decided
    /// transactions are uploaded, so unless records were deleted, this log lacks their markers.
    pub fn transactions_open_before_disk(&self) -> Vec<ActiveProducer> {
        let log = &self.state.lock(Work::Describe).log;
        let is_early =
            |first: Option<Offset>| first.is_some_and(|it| it < log.local_start_offset());
        if !is_early(log.first_open_transaction_offset()) {
            return Vec::new();
        }
        log.producers().into_iter().filter(|it| is_early(it.transaction_start_offset)).collect()
    }

    /// The log, for moving its start outside the partition's lock.
    pub fn start_handle(&self) -> StartHandle {
        self.state.lock(Work::Delete).log.start_handle()
    }

    /// Starts or wakes the tiering task, if the partition has one.
    pub(in crate::replicas) fn notify_tiering(&self) {
        if self.tier.is_managed() {
            self.context.tier_changes().note(self.key());
        }
    }

    /// Whether this replica would have to compare its log with the bucket before it may lead with
    /// a log that is in doubt.
    pub(in crate::replicas) fn is_unchecked_against_bucket(
        &self,
        image: &MetadataImage,
        epoch: LeaderEpoch,
    ) -> bool {
        // After a switch-off, the bucket may still be the only record of which offsets are taken.
        let needs_bucket = self.is_tiered()
            || (self.tier.is_managed()
                && PendingSwitchOff::of(image, self.topic_id()).is_some()
                && self.is_blank());
        needs_bucket && !self.tier.is_cleared(epoch) && self.own_epoch() != Some(epoch)
    }

    /// Raises the log start, at most to the high watermark. Blocks.
    pub fn raise_log_start(&self, offset: Offset) -> Result<(), StorageError> {
        let offsets = self.reader.offsets();
        let offset = offset.min(offsets.high_watermark);
        if offset > offsets.log_start_offset {
            // Retention by size counts the newest records.
            let flush = self.state.lock(Work::Delete).log.flush_handle();
            flush.flush(offsets.log_end_offset)?;
            let start = self.start_handle();
            start.advance(offset)?;
            self.free_space(&start);
        }
        // Opening the bucket may have lowered it.
        let log_start = self.reader.offsets().log_start_offset;
        self.state.lock(Work::Delete).step(&self.context, LeaderInput::LogStart(log_start));
        if log_start != offsets.log_start_offset {
            self.wake_all();
        }
        Ok(())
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
        warn!(partition = %self, "{loss}");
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

    /// Reports records that were deleted from the bucket, as the log reports its own losses.
    pub fn report_tier_loss(&self, description: &str) -> Result<(), StorageError> {
        error!(partition = %self, "{description}");
        self.state.lock(Work::Describe).log.report_loss(description)
    }
}

fn append_aborts(
    state: &mut ReplicaState,
    leader_epoch: LeaderEpoch,
    open: &[ActiveProducer],
) -> Result<(), StorageError> {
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
