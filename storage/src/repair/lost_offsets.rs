//! Keeps the offsets of lost records from being given to other records.

use milena_protocol::ids::{LeaderEpoch, Timestamp};

use super::fill;
use crate::error::AppendError;
use crate::index::leader_epochs::LeaderEpochHistory;
use crate::log::writer::Log;

impl Log {
    /// Extends an [incomplete](Self::incomplete) log to its former end with a batch without
    /// records, as the leader of `epoch`. Call it once no replica has more. A consumer that had
    /// read the lost records would otherwise miss the next ones.
    ///
    /// # Errors
    /// When the disk fails or is full, or the log has a later epoch.
    pub fn skip_lost_offsets(
        &mut self,
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<(), AppendError> {
        let start = self.log_end_offset();
        let Some(end) = self.incomplete.and_then(|it| it.expected_end) else { return Ok(()) };
        let mut epochs = LeaderEpochHistory::default();
        epochs.assign(epoch, start);
        // No batch spans more than 2³¹ offsets, and no file that claims so many is believed.
        let batches = fill::placeholders(&(start..end), &epochs, &[]).unwrap_or_default();
        self.append_as_follower(&batches, now).map(drop)
    }
}
