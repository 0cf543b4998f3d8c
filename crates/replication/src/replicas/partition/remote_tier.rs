//! What tiering needs to know of a partition, and how it moves the log start.

use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::replica::LeaderInput;
use milena_cluster::tier::PendingSwitchOff;
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use milena_runtime::system::thread_work::Work;
use milena_storage::{LogConfig, StartHandle, StorageError};

use super::super::log_config::KEEP_ON_DISK;
use super::super::role::is_blank;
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

    /// Takes no records from clients until a time, and returns the end of the log; `None` if its
    /// disk hangs.
    pub fn seal(&self, until: Timestamp) -> Option<Offset> {
        let _state = self.lock_unless_stuck(Work::Describe)?;
        self.tier.seal(until);
        Some(self.reader.offsets().log_end_offset)
    }

    /// Whether [`Self::seal`] is in effect.
    pub fn is_sealed(&self, now: Timestamp) -> bool {
        self.tier.is_sealed(now)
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

    /// As [`Self::raise_log_start`], for records that have expired. Like the log's own retention,
    /// it waits for the end of a pause and for their upload. Blocks.
    pub fn expire_before(&self, offset: Offset, now: Timestamp) -> Result<(), StorageError> {
        let start = self.start_handle();
        self.expire(&start, now, || self.raise_log_start(offset.min(start.expirable_end(now))))
    }

    /// Runs a removal of expired records, and reports those that were not uploaded. Blocks.
    pub(super) fn expire<T>(
        &self,
        start: &StartHandle,
        now: Timestamp,
        remove: impl FnOnce() -> T,
    ) -> T {
        let log_start = || self.reader.offsets().log_start_offset;
        let skips_upload = |_: &Offset| {
            self.is_leading()
                && start.expirable_end(now) == Offset(i64::MAX)
                && self.state.lock(Work::Delete).log.config().retains_until_upload
        };
        let first = self.reader.uploaded_end().filter(skips_upload).map(|it| it.max(log_start()));
        let removed = remove();
        if let Some(first) = first.filter(|first| *first < log_start()) {
            error!(
                partition = %self,
                "the disk is full, so the expired offsets {first} to {} were deleted before their \
                 upload, and cannot be restored; free space, and see `milena tier status`",
                log_start().plus(-1)
            );
        }
        removed
    }

    /// Reports records that were deleted from the bucket, as the log reports its own losses.
    pub fn report_tier_loss(&self, description: &str) -> Result<(), StorageError> {
        error!(partition = %self, "{description}");
        self.state.lock(Work::Describe).log.report_loss(description)
    }
}
