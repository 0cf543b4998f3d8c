//! A replica's log in memory, of which a part is on stable storage.

use milena_cluster::replica::comparison::{EpochStart, LogExtent, LogSummary, MAX_REPORTED_EPOCHS};
use milena_cluster::replica::follower::EpochEnd;
use milena_protocol::ids::{LeaderEpoch, Offset};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SimulatedRecord {
    pub epoch: LeaderEpoch,
    pub value: u64,
}

/// A log that starts at offset 0.
#[derive(Clone, Debug, Default)]
pub struct SimulatedLog {
    pub records: Vec<SimulatedRecord>,
    /// The number of records that survive a power cut.
    pub synced: usize,
    pub followed_epoch: Option<LeaderEpoch>,
    /// The followed epoch that survives a power cut.
    pub synced_epoch: Option<LeaderEpoch>,
}

pub fn count(offset: Offset) -> usize {
    usize::try_from(offset.0).unwrap_or(0)
}

impl SimulatedLog {
    pub fn end(&self) -> Offset {
        Offset(self.records.len() as i64)
    }

    pub fn last_epoch(&self) -> LeaderEpoch {
        self.records.last().map_or(LeaderEpoch::NONE, |record| record.epoch)
    }

    pub fn sync(&mut self) {
        (self.synced, self.synced_epoch) = (self.records.len(), self.followed_epoch);
    }

    pub fn summary(&self, high_watermark: Offset) -> LogSummary {
        let starts = (0..).zip(&self.records);
        let mut epochs: Vec<EpochStart> = starts
            .map(|(at, it)| EpochStart { epoch: it.epoch, start_offset: Offset(at) })
            .collect();
        epochs.dedup_by_key(|it| it.epoch);
        LogSummary {
            extent: LogExtent { last_epoch: self.last_epoch(), end_offset: self.end() },
            followed_epoch: self.followed_epoch.unwrap_or(LeaderEpoch::NONE),
            high_watermark,
            epochs: epochs.split_off(epochs.len().saturating_sub(MAX_REPORTED_EPOCHS)),
        }
    }

    pub fn truncate(&mut self, end: usize) {
        self.records.truncate(end);
        self.synced = self.synced.min(end);
    }

    pub fn starts_with(&self, prefix: &[SimulatedRecord]) -> bool {
        self.records.starts_with(prefix)
    }

    pub fn common(&self, other: &[SimulatedRecord]) -> usize {
        self.records.iter().zip(other).take_while(|(own, other)| own == other).count()
    }

    /// Returns the end of the highest epoch that is not above this one.
    pub fn epoch_end(&self, epoch: LeaderEpoch) -> EpochEnd {
        let end = self.records.partition_point(|record| record.epoch <= epoch);
        let epoch = end.checked_sub(1).map_or(LeaderEpoch::NONE, |last| self.records[last].epoch);
        EpochEnd { epoch, end_offset: Offset(end as i64) }
    }

    /// Returns the epoch end at which a follower's log diverges from this log, if it does.
    pub fn diverges(&self, fetch_offset: Offset, last_epoch: LeaderEpoch) -> Option<EpochEnd> {
        let known = self.epoch_end(last_epoch);
        let is_prefix = fetch_offset == Offset::ZERO
            || known.epoch == last_epoch && known.end_offset >= fetch_offset;
        (!is_prefix).then_some(known)
    }
}
