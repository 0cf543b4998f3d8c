//! Keeps the offsets of lost records from being given to other records.

use milena_protocol::ids::{LeaderEpoch, Offset, ProducerEpoch, Timestamp};
use milena_protocol::record::batch::patch;
use milena_protocol::record::control::{ControlType, end_transaction_marker};

use super::fill;
use crate::error::AppendError;
use crate::index::leader_epochs::LeaderEpochHistory;
use crate::index::producers::ActiveProducer;
use crate::log::writer::Log;

impl Log {
    /// Extends an [incomplete](Self::incomplete) log to its former end with a batch without
    /// records, as the leader of `epoch`. Call it once no replica has more. A consumer that had
    /// read the lost records would otherwise miss the next ones. If that end is unknown, it skips
    /// more offsets than the log can have lost. Open transactions are aborted, unless the lost
    /// records were [never synced](Self::has_lost_only_unsynced): their coordinators then end them.
    ///
    /// # Errors
    /// When the disk fails or is full, or the log has a later epoch.
    pub fn skip_lost_offsets(
        &mut self,
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<(), AppendError> {
        let Some(incomplete) = self.incomplete else { return Ok(()) };
        let end = self.log_end_offset().max(incomplete.expected_end.unwrap_or(Offset::ZERO));
        if self.has_lost_only_unsynced() {
            return self.fill_to(end, epoch, now);
        }
        let unknown = if incomplete.is_tail_lost { Self::UNKNOWN_TAIL_OFFSETS } else { 0 };
        self.skip_to(end.plus(unknown), epoch, now)
    }

    /// Extends the log over offsets that may be lost, and aborts its open transactions.
    /// An abort marker may be among the lost records, and the producer's next commit would then
    /// expose the aborted ones. The producers are fenced, so that none commits the rest of one.
    /// The markers may extend the log beyond `end`.
    ///
    /// # Errors
    /// When the disk fails or is full, or the log has a later epoch.
    pub fn skip_to(
        &mut self,
        end: Offset,
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<(), AppendError> {
        if self.log_end_offset() >= end {
            return Ok(());
        }
        let mut open = self.producers();
        open.retain(|producer| producer.transaction_start_offset.is_some());
        open.sort_by_key(|producer| producer.transaction_start_offset);
        for (producer, offset) in open.iter().zip(self.log_end_offset().0..) {
            let ActiveProducer { producer_id, producer_epoch, coordinator_epoch, .. } = *producer;
            let (kind, coordinator) = (ControlType::Abort, coordinator_epoch.max(0));
            let fencing = ProducerEpoch(producer_epoch.0.saturating_add(1));
            let marker = end_transaction_marker(kind, producer_id, fencing, coordinator, now);
            let mut marker = marker.expect("a marker has one small record").to_vec();
            patch::place(&mut marker, Offset(offset), epoch);
            self.append_as_follower(&marker, now)?;
        }
        self.fill_to(end, epoch, now)
    }

    /// Extends the log to `end` with a batch without records.
    fn fill_to(
        &mut self,
        end: Offset,
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<(), AppendError> {
        let start = self.log_end_offset();
        if start >= end {
            return Ok(());
        }
        let mut epochs = LeaderEpochHistory::default();
        epochs.assign(epoch, start);
        // No batch spans more than 2³¹ offsets, and no file that claims so many is believed.
        let batches =
            fill::placeholders(&(start..end), &epochs, &fill::Markers::new()).unwrap_or_default();
        self.append_as_follower(&batches, now).map(drop)
    }
}
