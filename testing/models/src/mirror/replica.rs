//! A replica's log, with the epoch history of `storage::index::leader_epochs`.

use milena_cluster::mirror::role::PendingCut;
use milena_cluster::replica::follower::{EpochEnd, LogPosition};
use milena_protocol::ids::{LeaderEpoch, Offset};

use super::design::MirrorDesign;

/// A batch of one record. The default stands for one that a log has never had.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Record {
    pub epoch: i32,
    /// Unique in both clusters, from 1 on.
    pub id: u8,
}

/// Why a leader rejects a fetch.
pub enum Rejection {
    OutOfRange,
    Diverging(EpochEnd),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Replica {
    /// By offset. Those below the start are deleted, and only the checks read them.
    pub records: Vec<Record>,
    pub start: usize,
    pub high_watermark: usize,
    /// Each epoch with its first offset.
    epochs: Vec<(i32, usize)>,
    pub followed_epoch: i32,
    /// One bit for the id of each record that a cut has removed.
    pub quarantined: u8,
}

pub fn offset(index: usize) -> Offset {
    Offset(index as i64)
}

pub fn index(offset: Offset) -> usize {
    usize::try_from(offset.0).expect("the machines name no negative offset")
}

impl Replica {
    pub fn end(&self) -> usize {
        self.records.len()
    }

    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.last().map(|(epoch, _)| LeaderEpoch(*epoch))
    }

    pub fn position(&self) -> LogPosition {
        let last = self.records[self.start..].last().map(|record| LeaderEpoch(record.epoch));
        LogPosition {
            start_offset: offset(self.start),
            end_offset: offset(self.end()),
            last_epoch: last.or(self.latest_epoch()).unwrap_or(LeaderEpoch::NONE),
            high_watermark: offset(self.high_watermark),
            followed_epoch: LeaderEpoch(self.followed_epoch),
        }
    }

    pub fn begin_epoch(&mut self, epoch: i32) {
        if self.latest_epoch() < Some(LeaderEpoch(epoch)) {
            self.forget_unwritten_epochs();
            self.epochs.push((epoch, self.end()));
        }
    }

    pub fn forget_unwritten_epochs(&mut self) {
        let end = self.end();
        self.epochs.retain(|(_, start)| *start < end);
    }

    /// As `Log::append_mirrored`: an epoch that falls is stored as the one before it.
    pub fn append(&mut self, record: Record) {
        self.begin_epoch(record.epoch);
        let epoch = self.latest_epoch().map_or(record.epoch, |latest| latest.0);
        self.records.push(Record { epoch, ..record });
    }

    pub fn truncate(&mut self, end: usize) {
        self.records.truncate(end);
        self.high_watermark = self.high_watermark.min(end);
        self.start = self.start.min(end);
        self.forget_unwritten_epochs();
    }

    pub fn start_at(&mut self, start: usize) {
        self.records = vec![Record::default(); start];
        (self.start, self.high_watermark) = (start, start);
        self.epochs.clear();
    }

    pub fn advance_start(&mut self, start: usize) {
        self.start = start;
        let count = self.epochs.partition_point(|(_, first)| *first <= start);
        if let Some(last) = count.checked_sub(1) {
            self.epochs.drain(..last);
            self.epochs[0].1 = start;
        }
    }

    pub fn apply_cut(&mut self, cut: PendingCut, design: MirrorDesign) {
        let position = self.position();
        let epoch = match design {
            MirrorDesign::UnguardedCut => LeaderEpoch::NONE,
            _ => position.last_epoch.max(position.followed_epoch),
        };
        if cut.applies_to(position.end_offset, epoch) {
            let removed = &self.records[index(cut.offset)..];
            self.quarantined |= removed.iter().fold(0, |ids, record| ids | (1 << record.id));
            self.truncate(index(cut.offset));
        }
    }

    /// As `LogReader::end_offset_for_epoch`, and Kafka's `LeaderEpochFileCache.endOffsetFor`.
    pub fn end_of(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let next = self.epochs.partition_point(|(known, _)| *known <= epoch.0);
        let floor = next.checked_sub(1).map(|floor| LeaderEpoch(self.epochs[floor].0));
        match self.epochs.get(next) {
            Some((_, start)) => Some((floor.unwrap_or(epoch), offset(*start))),
            None => (floor == Some(epoch)).then(|| (epoch, offset(self.end()))),
        }
    }

    /// The end of the highest epoch that is not above one that a leader has named.
    pub fn own_end_of(&self, epoch: LeaderEpoch) -> EpochEnd {
        let latest = (self.latest_epoch().unwrap_or(LeaderEpoch::NONE), offset(self.end()));
        let (epoch, end_offset) = self.end_of(epoch).unwrap_or(latest);
        EpochEnd { epoch, end_offset }
    }

    /// Checks a fetch as a leader. `unseen` is its response if its log has no epoch as high.
    pub fn check_fetch(
        &self,
        from: Offset,
        last_epoch: LeaderEpoch,
        unseen: Option<(LeaderEpoch, Offset)>,
    ) -> Result<(), Rejection> {
        if index(from) < self.start {
            return Err(Rejection::OutOfRange);
        }
        if last_epoch != LeaderEpoch::NONE {
            let known = self.end_of(last_epoch).or(unseen);
            let (epoch, end_offset) = known.ok_or(Rejection::OutOfRange)?;
            if epoch < last_epoch || end_offset < from {
                return Err(Rejection::Diverging(EpochEnd { epoch, end_offset }));
            }
        }
        if index(from) > self.end() { Err(Rejection::OutOfRange) } else { Ok(()) }
    }
}
