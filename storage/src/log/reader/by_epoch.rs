//! Looks up where the leader epochs of a log begin and end.

use milena_protocol::ids::{LeaderEpoch, Offset};

use super::handle::LogReader;
use crate::index::leader_epochs::EpochEntry;

impl LogReader {
    /// Returns the offset at which a log whose last epoch is `epoch` must end to match this one
    /// (KIP-279), and the epoch that ends there:
    ///
    /// - the largest epoch of this log that is not above `epoch`, and its end;
    /// - if all epochs of this log are newer, `epoch` and the start of the first of them;
    /// - `None` if all are older, or if there are none.
    #[inline]
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        match self.published.current().end_of_latest(epoch) {
            Some(end) => Some((epoch, end)),
            None => self.search_epoch_end(epoch),
        }
    }

    fn search_epoch_end(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let state = self.place.load();
        let epochs = state.epochs.read();
        epochs.end_offset(epoch, state.log_end())
    }

    /// The newest leader epoch that wrote to the log.
    #[inline]
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.published.current().latest_epoch()
    }

    /// Returns all leader epochs still in the log.
    pub fn epochs(&self) -> Vec<EpochEntry> {
        let state = self.place.load();
        state.epochs.read().entries().to_vec()
    }

    /// The epoch in which an offset was written, −1 if unknown.
    pub fn epoch_at(&self, offset: Offset) -> LeaderEpoch {
        let state = self.place.load();
        state.epochs.read().epoch_at(offset)
    }
}
