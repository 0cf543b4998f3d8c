//! The records that a leader has acknowledged before they were committed, as with `acks=1`.
//!
//! An open log knows where they end. For the next process, a durable mark has the last leader epoch
//! with such records. So only the first append of an epoch stores it, but after a restart all
//! records up to that epoch's end count as acknowledged.

use milena_protocol::ids::{LeaderEpoch, Offset};

use crate::error::StorageError;
use crate::log::writer::Log;
use crate::marks::LeaderAcks;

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

    /// Makes the marks of a leader epoch outlast the process. May block unless that is done
    /// already. The directory's thread then syncs them, and this call does not wait for it.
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
        let (environment, acks) =
            (&self.state.environment, LeaderAcks { epoch, may_be_lost: false });
        let stored = environment.marks.store_leader_acks(&*environment.disk, self.state.id(), acks);
        environment.maintenance.request_marks_sync();
        environment.check_io("record the use of acks=1", stored)
    }

    /// Forgets the marks if their batches are all committed, and returns whether they are. Blocks.
    pub fn settle_leader_acks(&mut self) -> bool {
        let is_committed = self.acknowledged_end <= self.high_watermark();
        if is_committed
            && self.acknowledged_epoch != LeaderEpoch::NONE
            && self.state.ensure_available().is_ok()
        {
            self.state.environment.marks.clear_leader_acks(self.state.id());
            self.acknowledged_epoch = LeaderEpoch::NONE;
        }
        is_committed
    }

    /// Forgets committed marks, but keeps the stored one until a call finds no new ones, so that a
    /// steady producer is never without it. Blocks.
    pub fn expire_leader_acks(&mut self) {
        if self.acknowledged_end == Offset::NONE {
            self.settle_leader_acks();
        } else if self.acknowledged_end <= self.high_watermark() {
            self.acknowledged_end = Offset::NONE;
        }
    }

    /// Takes over the stored mark, and reports the records that a power cut may have taken.
    pub(crate) fn load_leader_acks(&mut self) -> Result<(), StorageError> {
        let stored = self.state.environment.marks.leader_acks(self.state.id());
        let Some(LeaderAcks { epoch, may_be_lost }) = stored else { return Ok(()) };
        let (found, end) = (self.reader().end_offset_for_epoch(epoch), self.log_end_offset());
        self.acknowledged_end = found.map_or(end, |(_, epoch_end)| epoch_end);
        self.acknowledged_epoch = epoch;
        if may_be_lost {
            self.report_loss(&format!(
                "acks=1 offsets from {end} on may be lost: this replica was the leader when its \
                 node lost its unsynced writes, as in a power cut"
            ))?;
            self.write_leader_acks(epoch)?;
        }
        Ok(())
    }
}
