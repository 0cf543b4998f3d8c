//! Finds the log with the most committed records, when the leader has lost its own.
//!
//! The epoch of a log's last record does not decide that: a leader may commit older records without
//! writing one, and a former leader may hold records of a later epoch that were never committed.
//! Each log therefore has a *followed epoch*, the newest one whose leader's log it was found to be
//! a prefix of, like the last normal view in Viewstamped Replication. A leader counts a follower
//! only once that epoch is its own.
//!
//! A log that has followed the epoch of the last commit, or a later one, is a prefix of a log with
//! all committed records. It may be a short one. So the search starts with the log that followed
//! the newest epoch, and moves on to the best log that extends it, for as long as there is one.
//! That finds all committed records if one replica that acknowledged them still has them.
//!
//! High watermarks are a second source of evidence, for logs that have no followed epoch on record.

use milena_protocol::ids::{LeaderEpoch, Offset};

use super::rules::ReplicaRules;

/// The number of leader epochs that a follower reports, counted from the end of its log.
pub const MAX_REPORTED_EPOCHS: usize = 16;

/// The end of a log. Logs compare by the epoch of their last record, then by their end offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogExtent {
    /// The epoch of the last record; −1 if there is none.
    pub last_epoch: LeaderEpoch,
    pub end_offset: Offset,
}

/// A leader epoch in a log, and the offset of its first record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochStart {
    pub epoch: LeaderEpoch,
    pub start_offset: Offset,
}

/// What a replica reports about its log. Apache Kafka reports neither epochs nor
/// a followed epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSummary {
    pub extent: LogExtent,
    /// The newest epoch whose leader's log this one was a prefix of; −1 if unknown.
    pub followed_epoch: LeaderEpoch,
    /// The high watermark that the replica knows; 0 if unknown.
    pub high_watermark: Offset,
    /// The last epochs of the log, in ascending order.
    pub epochs: Vec<EpochStart>,
}

impl LogSummary {
    /// Leaves out what claims an epoch above the partition's. No leader wrote that: it is damage.
    #[must_use]
    pub(super) fn up_to_epoch(&self, current: LeaderEpoch) -> Self {
        let mut log = self.clone();
        if log.followed_epoch > current {
            log.followed_epoch = LeaderEpoch::NONE;
        }
        if log.extent.last_epoch > current {
            let valid = log.epochs.iter().take_while(|it| it.epoch <= current).count();
            let end_offset = log.epochs.get(valid).map_or(Offset::ZERO, |it| it.start_offset);
            log.epochs.truncate(valid);
            let last_epoch = log.epochs.last().map_or(LeaderEpoch::NONE, |it| it.epoch);
            log.extent = LogExtent { last_epoch, end_offset };
        }
        log.high_watermark = log.high_watermark.min(log.extent.end_offset);
        log
    }

    /// Whether this log has all records of `shorter`, and more. `None` if the reports do not tell.
    pub(super) fn extends(&self, shorter: &Self) -> Option<bool> {
        if self.extent <= shorter.extent {
            return Some(false);
        }
        let end = shorter.extent.end_offset;
        self.has_prefix(shorter, end).or((end <= self.high_watermark).then_some(true))
    }

    /// Whether this log has the records of `other` below `end`. `None` if the reports do not tell.
    fn has_prefix(&self, other: &Self, end: Offset) -> Option<bool> {
        if self.extent.end_offset < end {
            return Some(false);
        }
        let is_blank = other.extent.last_epoch == LeaderEpoch::NONE;
        if end <= Offset::ZERO || is_blank || self.extent.last_epoch == other.extent.last_epoch {
            return Some(true);
        }
        // Two logs with a record of the same epoch at the same offset are equal up to there.
        let epoch = other.epoch_before(end)?;
        if self.extent.last_epoch < epoch {
            return Some(false);
        }
        Some(self.epoch_before(end)? == epoch)
    }

    /// The epoch of the record before an offset that is within the log, if it was reported.
    fn epoch_before(&self, end: Offset) -> Option<LeaderEpoch> {
        if end == self.extent.end_offset {
            return Some(self.extent.last_epoch);
        }
        self.epochs.iter().rfind(|it| it.start_offset < end).map(|it| it.epoch)
    }

    /// The end of the records that are known to be committed. Its epoch comes first, because an
    /// unclean election may have replaced them by fewer.
    fn committed(&self) -> LogExtent {
        let last_epoch = match self.high_watermark > Offset::ZERO {
            true => self.epoch_before(self.high_watermark).unwrap_or(self.extent.last_epoch),
            false => LeaderEpoch::NONE,
        };
        LogExtent { last_epoch, end_offset: self.high_watermark }
    }

    fn lacks_committed_of(&self, other: &Self) -> bool {
        other.committed() > self.committed()
            && self.has_prefix(other, other.high_watermark) == Some(false)
    }
}

/// Returns the end of the best of these logs, or `None` if there is no log.
pub(super) fn best_log<R: ReplicaRules>(logs: &[&LogSummary]) -> Option<LogExtent> {
    let is_outdated = |log: &LogSummary| logs.iter().any(|other| log.lacks_committed_of(other));
    let candidates = logs.iter().copied().filter(|log| !R::is_passed_over(is_outdated(log)));
    let rank = |log: &&LogSummary| {
        (R::newest_epoch(log.extent.last_epoch, log.followed_epoch), log.extent.end_offset)
    };
    let mut best = candidates.clone().max_by_key(rank)?;
    // If the reports do not tell, the later epoch wins, as it does among logs without any.
    let extensions = |best| {
        candidates.clone().filter(move |log| R::is_extension(log.extends(best) != Some(false)))
    };
    while let Some(longer) = extensions(best).max_by_key(rank) {
        best = longer;
    }
    Some(best.extent)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::KafkaReplicaRules;

    fn log(records: &[i32], followed_epoch: i32, high_watermark: i64) -> LogSummary {
        let mut epochs: Vec<EpochStart> = (0..)
            .zip(records)
            .map(|(at, epoch)| EpochStart { epoch: LeaderEpoch(*epoch), start_offset: Offset(at) })
            .collect();
        epochs.dedup_by_key(|it| it.epoch);
        let last_epoch = epochs.last().map_or(LeaderEpoch::NONE, |it| it.epoch);
        LogSummary {
            extent: LogExtent { last_epoch, end_offset: Offset(records.len() as i64) },
            followed_epoch: LeaderEpoch(followed_epoch),
            high_watermark: Offset(high_watermark),
            epochs,
        }
    }

    fn assert_wins(winner: &LogSummary, others: &[&LogSummary]) {
        for logs in [[&[winner], others].concat(), [others, &[winner]].concat()] {
            assert_eq!(best_log::<KafkaReplicaRules>(&logs), Some(winner.extent));
        }
    }

    #[test]
    fn the_followed_epoch_decides_what_the_last_records_cannot() {
        let lost = log(&[], -1, 0);
        let former_leader = log(&[1, 2], 2, 1);
        assert_wins(&log(&[1, 1, 1], 3, 1), &[&former_leader, &lost]);
        assert_wins(&former_leader, &[&log(&[1, 1, 1], 1, 1), &lost]);
    }

    #[test]
    fn a_short_prefix_of_the_newest_log_selects_the_log_that_extends_it() {
        let catching_up = log(&[1, 1], 5, 0);
        assert_wins(&log(&[1, 1, 3], 3, 0), &[&catching_up, &log(&[1, 4, 4, 4], 4, 0)]);
        assert_wins(&log(&[1, 1, 1], 3, 0), &[&catching_up, &log(&[1, 1, 2, 2], 2, 0)]);
    }

    #[test]
    fn without_followed_epochs_a_high_watermark_decides() {
        let intact = log(&[1, 1, 1], -1, 3);
        assert_wins(&intact, &[&log(&[1, 2], -1, 1)]);
        assert_wins(&intact, &[&log(&[1, 2, 2, 2], -1, 1)]);
    }

    #[test]
    fn a_high_watermark_from_before_an_unclean_election_decides_nothing() {
        assert_wins(&log(&[1, 2], 2, 2), &[&log(&[1, 1, 1], 1, 3)]);
    }

    #[test]
    fn a_follower_of_kafka_wins_with_a_later_epoch() {
        let earlier_release = LogSummary { epochs: Vec::new(), ..log(&[1, 1, 2], -1, 0) };
        assert_wins(&earlier_release, &[&log(&[1], 2, 1)]);
    }

    #[test]
    fn an_epoch_that_no_leader_had_does_not_win() {
        let damaged = log(&[1, 1, 65], 1, 3).up_to_epoch(LeaderEpoch(2));
        assert_eq!(damaged, log(&[1, 1], 1, 2));
        assert_wins(&log(&[1, 1, 1], 1, 2), &[&damaged]);
    }
}
