//! The leader epoch history of a log (KIP-101, KIP-279).
//!
//! An entry is an epoch and the offset of its first record; both increase strictly. The history is
//! stored in `leader-epoch-checkpoint` as `epoch startOffset` lines. Entries not yet in the file
//! are rebuilt from the batches after the recovery point.

use milena_protocol::ids::{LeaderEpoch, Offset};

use crate::disk::checkpoint;

/// One epoch and where it begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEntry {
    pub epoch: LeaderEpoch,
    /// Offset of its first record.
    pub start_offset: Offset,
}

/// The leader epochs of one log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LeaderEpochHistory {
    entries: Vec<EpochEntry>,
    /// The entries come from a file or from batches that may be damaged.
    pub(crate) is_unverified: bool,
}

impl LeaderEpochHistory {
    /// Parses a checkpoint, stopping at the first entry that does not increase.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut epochs = Self { is_unverified: true, ..Self::default() };
        for row in checkpoint::parse(text)? {
            let [epoch, start] = row.as_slice() else { return None };
            epochs.assign(LeaderEpoch(epoch.parse().ok()?), Offset(start.parse().ok()?));
        }
        Some(epochs)
    }

    /// Formats the history as a checkpoint.
    pub(crate) fn render(&self) -> String {
        checkpoint::render(
            self.entries.iter().map(|entry| format!("{} {}", entry.epoch, entry.start_offset)),
        )
    }

    pub(crate) fn entries(&self) -> &[EpochEntry] {
        &self.entries
    }

    /// The CRC-32 of the epochs that begin below an offset.
    pub(crate) fn checksum_below(&self, end: Offset) -> u32 {
        let mut hasher = crc32fast::Hasher::new();
        for entry in self.entries.iter().take_while(|entry| entry.start_offset < end) {
            hasher.update(&entry.epoch.0.to_be_bytes());
            hasher.update(&entry.start_offset.0.to_be_bytes());
        }
        hasher.finalize()
    }

    pub(crate) fn latest(&self) -> Option<LeaderEpoch> {
        self.entries.last().map(|entry| entry.epoch)
    }

    /// Records that a batch of `epoch` starts at `offset`. Returns whether the history changed.
    pub(crate) fn assign(&mut self, epoch: LeaderEpoch, offset: Offset) -> bool {
        if epoch.0 < 0 || self.latest().is_some_and(|latest| latest >= epoch) {
            return false;
        }
        // Drop epochs in which nothing was written.
        while self.entries.last().is_some_and(|entry| entry.start_offset >= offset) {
            self.entries.pop();
        }
        self.entries.push(EpochEntry { epoch, start_offset: offset });
        true
    }

    /// See [`LogReader::end_offset_for_epoch`](crate::LogReader::end_offset_for_epoch). An epoch
    /// ends where the next one starts, the last one at the log's end.
    pub(crate) fn end_offset(
        &self,
        epoch: LeaderEpoch,
        log_end_offset: Offset,
    ) -> Option<(LeaderEpoch, Offset)> {
        let next = self.entries.partition_point(|entry| entry.epoch <= epoch);
        let floor = next.checked_sub(1).and_then(|index| self.entries.get(index));
        match (floor, self.entries.get(next)) {
            (Some(floor), Some(next)) => Some((floor.epoch, next.start_offset)),
            (Some(floor), None) if floor.epoch == epoch => Some((floor.epoch, log_end_offset)),
            // The epoch is older than all records that are left: a log of that epoch ends where
            // this one begins.
            (None, Some(next)) => Some((epoch, next.start_offset)),
            _ => None,
        }
    }

    /// Returns the offset up to which a log with these epochs and this end matches another log, or
    /// `None` if no epoch determines it.
    pub(crate) fn agreed_end(
        &self,
        end: Offset,
        other: &Self,
        other_end: Offset,
    ) -> Option<Offset> {
        let mut ends_at = end;
        for entry in self.entries.iter().rev() {
            // One leader wrote all of an epoch: both have the same records up to the shorter end.
            match other.end_offset(entry.epoch, other_end) {
                Some((epoch, end)) if epoch == entry.epoch && end > entry.start_offset => {
                    return Some(end.min(ends_at));
                }
                _ => ends_at = entry.start_offset,
            }
        }
        None
    }

    /// Returns the epoch in which an offset was written.
    pub(crate) fn epoch_at(&self, offset: Offset) -> LeaderEpoch {
        let count = self.entries.partition_point(|entry| entry.start_offset <= offset);
        let entry = count.checked_sub(1).and_then(|index| self.entries.get(index));
        entry.map_or(LeaderEpoch::NONE, |entry| entry.epoch)
    }

    /// Whether `epoch` is this history's epoch at `offset` with one bit raised, and no epoch of its
    /// own.
    pub(crate) fn is_raised(&self, offset: Offset, epoch: LeaderEpoch) -> bool {
        let expected = self.epoch_at(offset);
        expected != LeaderEpoch::NONE
            && epoch > expected
            && (epoch.0 ^ expected.0).count_ones() == 1
            && self.entries.iter().all(|entry| entry.epoch != epoch)
    }

    /// Removes epochs that start at or after the new log end. Returns whether there were any.
    pub(crate) fn truncate_to(&mut self, end: Offset) -> bool {
        let count = self.entries.partition_point(|entry| entry.start_offset < end);
        let changed = count < self.entries.len();
        self.entries.truncate(count);
        changed
    }

    /// Removes epochs that end at or before the new log start.
    pub(crate) fn advance_start(&mut self, start: Offset) -> bool {
        let count = self.entries.partition_point(|entry| entry.start_offset <= start);
        let Some(last) = count.checked_sub(1).filter(|last| *last > 0) else {
            return self.clamp_first(start);
        };
        self.entries.drain(..last);
        self.clamp_first(start);
        true
    }

    /// Moves the start of the first epoch back to an earlier offset.
    pub(crate) fn extend_first_to(&mut self, start: Offset) {
        if let Some(first) = self.entries.first_mut() {
            first.start_offset = first.start_offset.min(start);
        }
    }

    /// Extends the history back to `start` with the epochs of an older part of the same log.
    /// Returns whether it changed. An empty history stays empty.
    pub(crate) fn prepend(&mut self, earlier: &[EpochEntry], start: Offset) -> bool {
        let Some(first) = self.entries.first().filter(|it| it.start_offset > start) else {
            return false;
        };
        let mut merged = Self { is_unverified: self.is_unverified, ..Self::default() };
        let older = earlier
            .iter()
            .filter(|entry| entry.start_offset < first.start_offset && entry.epoch <= first.epoch);
        for entry in older.chain(&self.entries) {
            merged.assign(entry.epoch, entry.start_offset);
        }
        merged.advance_start(start);
        std::mem::replace(self, merged) != *self
    }

    fn clamp_first(&mut self, start: Offset) -> bool {
        match self.entries.first_mut() {
            Some(first) if first.start_offset < start => {
                first.start_offset = start;
                true
            }
            _ => false,
        }
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn epochs(entries: &[(i32, i64)]) -> LeaderEpochHistory {
        let mut epochs = LeaderEpochHistory::default();
        for (epoch, start) in entries {
            epochs.assign(LeaderEpoch(*epoch), Offset(*start));
        }
        epochs
    }

    /// Followers rely on this to truncate to the correct offset.
    #[test]
    fn end_of_an_epoch_is_the_start_of_the_next() {
        let epochs = epochs(&[(2, 10), (4, 20), (7, 30)]);
        let end = |epoch| epochs.end_offset(LeaderEpoch(epoch), Offset(40));
        assert_eq!(end(1), Some((LeaderEpoch(1), Offset(10))));
        assert_eq!(end(2), Some((LeaderEpoch(2), Offset(20))));
        assert_eq!(end(3), Some((LeaderEpoch(2), Offset(20))));
        assert_eq!(end(7), Some((LeaderEpoch(7), Offset(40))));
        assert_eq!(end(8), None);
        assert_eq!(LeaderEpochHistory::default().end_offset(LeaderEpoch(0), Offset(0)), None);
        assert_eq!(epochs.epoch_at(Offset(29)), LeaderEpoch(4));
        assert_eq!(epochs.epoch_at(Offset(9)), LeaderEpoch::NONE);
    }

    #[test]
    fn truncation_and_retention_forget_epochs() {
        let mut cut = epochs(&[(2, 10), (4, 20), (7, 30)]);
        assert!(cut.truncate_to(Offset(20)));
        assert_eq!(cut.latest(), Some(LeaderEpoch(2)));
        assert!(!cut.truncate_to(Offset(20)));
        let mut cut = epochs(&[(2, 10), (4, 20), (7, 30)]);
        assert!(cut.advance_start(Offset(25)));
        assert_eq!(cut, epochs(&[(4, 25), (7, 30)]));
        assert!(cut.advance_start(Offset(30)));
        assert_eq!(cut, epochs(&[(7, 30)]));
        let mut same = epochs(&[(7, 30)]);
        assert!(!same.assign(LeaderEpoch(6), Offset(50)));
        assert!(same.assign(LeaderEpoch(8), Offset(30)));
        assert_eq!(same, epochs(&[(8, 30)]));
    }

    #[test]
    fn text_form_is_kafkas() {
        let text = "0\n2\n0 0\n3 17\n";
        let epochs = LeaderEpochHistory::parse(text).unwrap();
        assert_eq!(epochs.entries().len(), 2);
        assert_eq!(epochs.render(), text);
        assert_eq!(LeaderEpochHistory::parse("0\n3\n0 0\n"), None);
    }
}
