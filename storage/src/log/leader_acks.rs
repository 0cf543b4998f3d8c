//! The records that a leader has acknowledged before they were committed, as with `acks=1`.
//!
//! An open log knows where they end. For the next process, `milena-leader-acks` has the last leader
//! epoch with such records, in one line: `1 EPOCH CRC`. That changes too rarely to cost appends
//! anything, but makes all records up to that epoch's end count as acknowledged. Other brokers
//! ignore the file, and it has no effect once that epoch is committed.

use std::path::Path;

use milena_protocol::ids::{LeaderEpoch, Offset};

use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::writer::Log;
use crate::state_files::LEADER_ACKS;

/// The epoch of a damaged file, which covers the whole log.
const ANY_EPOCH: LeaderEpoch = LeaderEpoch(i32::MAX);

impl Log {
    /// Records that the batch that ends at `end` is acknowledged without waiting for the high
    /// watermark. Call [`Self::store_leader_acks`] before its append.
    #[inline]
    pub fn mark_acknowledged(&mut self, end: Offset) {
        self.acknowledged_end = self.acknowledged_end.max(end);
    }

    /// The end of the last batch that is committed, or [marked](Self::mark_acknowledged).
    pub fn acknowledged_end(&self) -> Offset {
        self.acknowledged_end.max(self.high_watermark())
    }

    /// Makes the marks of a leader epoch outlast the process. Blocks unless that is done already,
    /// but does not sync.
    ///
    /// # Errors
    /// When the disk fails or is full.
    #[inline]
    pub fn store_leader_acks(&mut self, epoch: LeaderEpoch) -> Result<(), StorageError> {
        if self.acknowledged_epoch != epoch {
            self.write_leader_acks(epoch)?;
            self.acknowledged_epoch = epoch;
        }
        Ok(())
    }

    #[cold]
    fn write_leader_acks(&self, epoch: LeaderEpoch) -> Result<(), StorageError> {
        self.state.ensure_available()?;
        let (environment, text) = (&self.state.environment, epoch.0.to_string());
        let stored = LEADER_ACKS.replace(&*environment.disk, self.path(), &text);
        self.state.durability.mark_names_dirty();
        environment.check_io("record the use of acks=1", stored)
    }

    /// Forgets the marks if their batches are all committed, and returns whether they are. Blocks.
    pub fn settle_leader_acks(&mut self) -> bool {
        let is_committed = self.acknowledged_end <= self.high_watermark();
        if is_committed
            && self.acknowledged_epoch != LeaderEpoch::NONE
            && self.state.ensure_available().is_ok()
            && self.state.environment.disk.remove_if_present(&LEADER_ACKS.path(self.path())).is_ok()
        {
            self.acknowledged_epoch = LeaderEpoch::NONE;
        }
        is_committed
    }

    /// Forgets committed marks, but keeps the file until a call finds no new ones, so that a steady
    /// producer does not wait for it again. Blocks.
    pub fn expire_leader_acks(&mut self) {
        if self.acknowledged_end == Offset::NONE {
            self.settle_leader_acks();
        } else if self.acknowledged_end <= self.high_watermark() {
            self.acknowledged_end = Offset::NONE;
        }
    }

    pub(crate) fn load_leader_acks(&mut self) {
        let Some(epoch) = read_epoch(&*self.state.environment.disk, self.path()) else { return };
        let found = self.reader().end_offset_for_epoch(epoch);
        self.acknowledged_end = found.map_or(self.log_end_offset(), |(_, end)| end);
        self.acknowledged_epoch = epoch;
    }
}

/// Reads the file in a log's directory.
pub(crate) fn read_epoch(disk: &dyn Disk, log: &Path) -> Option<LeaderEpoch> {
    let stored = LEADER_ACKS.read(disk, log, |text| text.parse().ok().map(LeaderEpoch));
    stored.unwrap_or(Some(ANY_EPOCH))
}
