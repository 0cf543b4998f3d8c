//! What the quorum knows of its log: start, end, what is on stable storage, and where each epoch
//! begins. The driver keeps the records.
//!
//! | | |
//! | --- | --- |
//! | start ≤ flushed ≤ end | a snapshot covers everything below the start |
//! | epochs | the epoch of the record before the start, then each epoch with its first offset |
//! | generation | counts truncations, so that a sync that began before one is ignored |

use milena_protocol::ids::{LeaderEpoch, Offset};

use super::message::SnapshotId;
use super::rules::{LogEnd, QuorumRules};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochStart {
    pub epoch: LeaderEpoch,
    pub start_offset: Offset,
}

/// The number of truncations of a log since the process started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogGeneration(pub u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogComparison {
    /// It is a prefix of the leader's.
    Prefix,
    /// It diverges: the replica truncates to this epoch end.
    Diverging(EpochEnd),
    /// It ends before the leader's log begins, so the replica needs this snapshot.
    Snapshot(SnapshotId),
    /// The fetch offset and epoch are not valid for any log.
    Invalid,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    pub epoch: LeaderEpoch,
    /// The offset after its last record.
    pub end_offset: Offset,
}

/// The offsets and epochs of the log, without the records.
#[derive(Clone, Debug)]
pub struct LogOutline {
    start: Offset,
    flushed: Offset,
    end: Offset,
    epochs: Vec<EpochStart>,
    generation: LogGeneration,
    /// The snapshot that covers everything below the start.
    base: Option<SnapshotId>,
    /// The newest snapshot, for replicas whose logs end before this one's start.
    snapshot: Option<SnapshotId>,
}

/// The log as the driver found it on disk. All of it must be on stable storage.
#[derive(Clone, Debug, Default)]
pub struct RestoredLog {
    /// The newest snapshot, if any: the log begins at its end.
    pub snapshot: Option<SnapshotId>,
    /// The epochs of the log after the snapshot, in order.
    pub epochs: Vec<EpochStart>,
    /// The log end offset; not below the snapshot's end.
    pub end_offset: Offset,
}

impl LogOutline {
    pub fn restore(restored: RestoredLog) -> Self {
        let start = restored.snapshot.map_or(Offset::ZERO, |snapshot| snapshot.end_offset);
        let end = restored.end_offset.max(start);
        let mut outline = Self {
            start,
            flushed: end,
            end,
            epochs: Vec::new(),
            generation: LogGeneration::default(),
            base: restored.snapshot,
            snapshot: restored.snapshot,
        };
        if let Some(SnapshotId { epoch, end_offset }) = restored.snapshot {
            outline.begin_epoch(epoch, end_offset);
        }
        for epoch in restored.epochs {
            outline.begin_epoch(epoch.epoch, epoch.start_offset);
        }
        outline
    }

    /// The first offset.
    pub fn start(&self) -> Offset {
        self.start
    }

    pub fn end(&self) -> Offset {
        self.end
    }

    /// The end of what is on stable storage.
    pub fn flushed(&self) -> Offset {
        self.flushed
    }

    /// The number of truncations so far.
    pub fn generation(&self) -> LogGeneration {
        self.generation
    }

    pub fn snapshot(&self) -> Option<SnapshotId> {
        self.snapshot
    }

    /// The epoch of the last record; −1 if the log is empty.
    pub fn last_epoch(&self) -> LeaderEpoch {
        self.epochs.last().map_or(LeaderEpoch::NONE, |last| last.epoch)
    }

    /// The last epoch and the end offset, as elections compare them.
    pub fn log_end(&self) -> LogEnd {
        (self.last_epoch(), self.end)
    }

    /// The epoch of the record before an offset; −1 if there is none.
    pub fn epoch_before(&self, offset: Offset) -> LeaderEpoch {
        let at_start = self.base.filter(|base| base.end_offset == offset).map(|base| base.epoch);
        let found = self.epochs.iter().rev().find(|epoch| epoch.start_offset < offset);
        at_start.or(found.map(|epoch| epoch.epoch)).unwrap_or(LeaderEpoch::NONE)
    }

    /// The highest epoch that is not above the given one, with its end offset.
    pub fn epoch_end(&self, epoch: LeaderEpoch) -> EpochEnd {
        let above = self.epochs.iter().position(|start| start.epoch > epoch);
        let index = above.unwrap_or(self.epochs.len());
        let end_offset = self.epochs.get(index).map_or(self.end, |next| next.start_offset);
        let below = index.checked_sub(1).and_then(|index| self.epochs.get(index));
        match below {
            Some(found) => EpochEnd { epoch: found.epoch, end_offset },
            None => EpochEnd { epoch: LeaderEpoch::NONE, end_offset: self.start },
        }
    }

    /// Compares the log of a replica with this log, the leader's.
    pub fn position<R: QuorumRules>(
        &self,
        fetch_offset: Offset,
        last_epoch: LeaderEpoch,
    ) -> LogComparison {
        if fetch_offset < Offset::ZERO {
            return LogComparison::Invalid;
        }
        let snapshot = self.snapshot.map_or(LogComparison::Invalid, LogComparison::Snapshot);
        let is_empty = fetch_offset == Offset::ZERO;
        if fetch_offset < self.start || (is_empty && self.snapshot.is_some_and(has_records)) {
            return snapshot;
        }
        if is_empty {
            return LogComparison::Prefix;
        }
        let found = self.epoch_end(last_epoch);
        if R::is_prefix((last_epoch, fetch_offset), (found.epoch, found.end_offset)) {
            return LogComparison::Prefix;
        }
        if found.epoch == LeaderEpoch::NONE {
            return if self.start > Offset::ZERO {
                snapshot
            } else {
                LogComparison::Diverging(EpochEnd { end_offset: Offset::ZERO, ..found })
            };
        }
        LogComparison::Diverging(found)
    }

    /// The offset to which a follower truncates this log so that it can be a prefix of a leader's
    /// log with this epoch end. None if nothing diverges.
    pub fn divergence(&self, leader: EpochEnd) -> Option<Offset> {
        let own = self.epoch_end(leader.epoch);
        let common = if own.epoch == leader.epoch {
            own.end_offset.min(leader.end_offset)
        } else {
            own.end_offset
        };
        let common = common.max(self.start);
        (common < self.end).then_some(common)
    }

    pub fn append(&mut self, epoch: LeaderEpoch, end_offset: Offset) {
        assert!(end_offset > self.end, "a batch without records");
        assert!(epoch >= self.last_epoch(), "an epoch below the last one");
        self.begin_epoch(epoch, self.end);
        self.end = end_offset;
    }

    fn begin_epoch(&mut self, epoch: LeaderEpoch, start_offset: Offset) {
        if epoch > self.last_epoch() {
            self.epochs.push(EpochStart { epoch, start_offset });
        }
    }

    /// Records a sync up to an offset, unless the log was truncated since the sync began.
    pub fn flush(&mut self, generation: LogGeneration, end_offset: Offset) {
        if generation == self.generation {
            self.flushed = self.flushed.max(end_offset.min(self.end));
        }
    }

    /// Truncates the log. Syncs in progress no longer count.
    pub fn truncate(&mut self, end_offset: Offset) {
        assert!(self.start <= end_offset && end_offset < self.end, "truncation outside the log");
        self.end = end_offset;
        self.flushed = self.flushed.min(end_offset);
        self.epochs.retain(|epoch| {
            epoch.start_offset < end_offset
                || self
                    .base
                    .is_some_and(|id| epoch.start_offset == self.start && epoch.epoch == id.epoch)
        });
        self.generation.0 += 1;
    }

    pub fn note_snapshot(&mut self, snapshot: SnapshotId) {
        assert!(self.snapshot <= Some(snapshot), "a snapshot older than the last one");
        self.snapshot = Some(snapshot);
    }

    /// A snapshot of this log now covers everything below its end.
    pub fn trim(&mut self, snapshot: SnapshotId) {
        assert!(self.start <= snapshot.end_offset, "the log start decreases");
        assert!(snapshot.end_offset <= self.flushed, "a snapshot of records that are not flushed");
        let kept = self.epochs.iter().filter(|epoch| epoch.start_offset >= snapshot.end_offset);
        let mut epochs =
            vec![EpochStart { epoch: snapshot.epoch, start_offset: snapshot.end_offset }];
        epochs.extend(kept.filter(|epoch| epoch.epoch > snapshot.epoch));
        self.epochs = epochs;
        self.start = snapshot.end_offset;
        self.base = Some(snapshot);
    }

    /// Replaces the log with a snapshot from the leader.
    pub fn replace(&mut self, snapshot: SnapshotId) {
        self.generation.0 += 1;
        let generation = self.generation;
        *self = Self::restore(RestoredLog {
            snapshot: Some(snapshot),
            epochs: Vec::new(),
            end_offset: snapshot.end_offset,
        });
        self.generation = generation;
    }

    pub fn check_invariants(&self) {
        assert!(self.start <= self.flushed, "the log starts above its flushed end");
        assert!(self.flushed <= self.end, "flushed above the log end");
        let covered = self.base.map_or(Offset::ZERO, |base| base.end_offset);
        assert_eq!(covered, self.start, "no snapshot covers the records below the log start");
        let mut pairs = self.epochs.iter().zip(self.epochs.iter().skip(1));
        assert!(
            pairs.all(|(a, b)| a.epoch < b.epoch && a.start_offset <= b.start_offset),
            "epochs and their offsets ascend"
        );
        let last = self.epochs.last().map_or(self.end, |last| last.start_offset);
        assert!(last <= self.end, "an epoch starts above the log end");
    }
}

fn has_records(snapshot: SnapshotId) -> bool {
    snapshot.end_offset > Offset::ZERO
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::rules::KraftRules;

    /// Epoch 1 at 0–4, 3 at 5–8, 4 at 9–11.
    fn outline() -> LogOutline {
        let mut log = LogOutline::restore(RestoredLog::default());
        log.append(LeaderEpoch(1), Offset(5));
        log.append(LeaderEpoch(3), Offset(9));
        log.append(LeaderEpoch(4), Offset(12));
        log
    }

    fn position(log: &LogOutline, offset: i64, epoch: i32) -> LogComparison {
        log.position::<KraftRules>(Offset(offset), LeaderEpoch(epoch))
    }

    fn diverging(epoch: i32, end: i64) -> LogComparison {
        LogComparison::Diverging(EpochEnd { epoch: LeaderEpoch(epoch), end_offset: Offset(end) })
    }

    /// A replica with diverging records must not count towards the majority.
    #[test]
    fn a_position_counts_only_on_the_leaders_branch() {
        let log = outline();
        assert_eq!(position(&log, 0, -1), LogComparison::Prefix);
        assert_eq!(position(&log, 5, 1), LogComparison::Prefix);
        assert_eq!(position(&log, 9, 3), LogComparison::Prefix);
        assert_eq!(position(&log, 10, 3), diverging(3, 9));
        assert_eq!(position(&log, 7, 2), diverging(1, 5));
        assert_eq!(position(&log, 13, 4), diverging(4, 12));
        assert_eq!(position(&log, 3, 0), diverging(-1, 0));
        assert_eq!(position(&log, -4, 0), LogComparison::Invalid);
    }

    #[test]
    fn a_follower_cuts_to_where_the_epochs_agree() {
        let log = outline();
        let cut = |epoch, end| {
            log.divergence(EpochEnd { epoch: LeaderEpoch(epoch), end_offset: Offset(end) })
        };
        assert_eq!(cut(3, 7), Some(Offset(7)));
        assert_eq!(cut(3, 99), Some(Offset(9)));
        assert_eq!(cut(2, 7), Some(Offset(5)));
        assert_eq!(cut(-1, 0), Some(Offset(0)));
        assert_eq!(cut(4, 12), None);
    }

    /// A sync that started before a truncation must not count for records appended after it.
    #[test]
    fn a_sync_names_its_generation() {
        let mut log = outline();
        let before = log.generation();
        log.truncate(Offset(6));
        log.append(LeaderEpoch(5), Offset(10));
        log.flush(before, Offset(12));
        assert_eq!(log.flushed(), Offset::ZERO);
        log.flush(log.generation(), Offset(10));
        assert_eq!(log.flushed(), Offset(10));
        log.check_invariants();
    }

    /// A replica must not be sent records that a snapshot has replaced.
    #[test]
    fn a_snapshot_covers_the_log_below_it() {
        let mut log = outline();
        log.flush(log.generation(), Offset(12));
        let snapshot = SnapshotId { end_offset: Offset(7), epoch: LeaderEpoch(3) };
        log.note_snapshot(snapshot);
        log.trim(snapshot);
        log.check_invariants();
        assert_eq!(position(&log, 0, -1), LogComparison::Snapshot(snapshot));
        assert_eq!(position(&log, 5, 1), LogComparison::Snapshot(snapshot));
        assert_eq!(position(&log, 7, 3), LogComparison::Prefix);
        assert_eq!(position(&log, 8, 2), LogComparison::Snapshot(snapshot));
        assert_eq!(log.epoch_before(Offset(7)), LeaderEpoch(3));
        log.truncate(Offset(7));
        assert_eq!(log.log_end(), (LeaderEpoch(3), Offset(7)));
    }

    /// A slightly lagging replica must not have to fetch all metadata each time a snapshot is
    /// written.
    #[test]
    fn the_log_goes_on_from_an_older_snapshot_than_the_newest() {
        let mut log = outline();
        log.flush(log.generation(), Offset(12));
        let id = |end, epoch| SnapshotId { end_offset: Offset(end), epoch: LeaderEpoch(epoch) };
        log.note_snapshot(id(7, 3));
        log.trim(id(7, 3));
        log.note_snapshot(id(12, 4));
        log.check_invariants();
        assert_eq!(position(&log, 8, 3), LogComparison::Prefix);
        assert_eq!(position(&log, 7, 3), LogComparison::Prefix);
        assert_eq!(position(&log, 6, 3), LogComparison::Snapshot(id(12, 4)));
        assert_eq!(position(&log, 0, -1), LogComparison::Snapshot(id(12, 4)));
    }
}
