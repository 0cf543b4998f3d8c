//! When a planned switch may complete.
//!
//! The coordinator works in rounds. A promotion completes once the source's ends have stayed the
//! same since a round in which the mirrors had reached them, and offsets that were read after that
//! round are committed. Unless the source is read-only, the ends must also rest for a while.

use std::time::Duration;

use super::barrier::SourceEnds;
use crate::time::MonotonicTime;

/// How long a source that is not read-only must have taken no write.
pub const QUIET_PERIOD: Duration = Duration::from_secs(1);

/// What one round has found for the topics of one promotion.
#[derive(Clone, Debug)]
pub struct PromotionRound {
    /// Counts the coordinator's rounds.
    pub number: u64,
    pub now: MonotonicTime,
    /// Read after this round's group offsets.
    pub ends: SourceEnds,
    /// Whether all mirrors end there, with no transaction open.
    pub is_reached: bool,
    /// Whether the source's leaders had applied the fence when they returned the ends.
    pub is_read_only: bool,
    /// The latest round all of whose group offsets are committed here.
    pub offsets_round: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PromotionVerdict {
    /// The source takes writes, or has done so within [`QUIET_PERIOD`].
    AwaitQuiet,
    AwaitRecords,
    AwaitOffsets,
    Open,
}

/// The progress of one promotion. A new coordinator starts again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct PromotionWatch {
    ends: SourceEnds,
    unchanged_since: MonotonicTime,
    reached_in: Option<u64>,
}

impl PromotionWatch {
    pub fn step(&mut self, round: PromotionRound) -> PromotionVerdict {
        if self.ends != round.ends {
            *self = Self { ends: round.ends, unchanged_since: round.now, reached_in: None };
        }
        self.reached_in = self.reached_in.or(Some(round.number)).filter(|_| round.is_reached);
        if !round.is_read_only && round.now.since(self.unchanged_since) < QUIET_PERIOD {
            return PromotionVerdict::AwaitQuiet;
        }
        match self.reached_in {
            None => PromotionVerdict::AwaitRecords,
            Some(reached) if round.offsets_round > Some(reached) => PromotionVerdict::Open,
            Some(_) => PromotionVerdict::AwaitOffsets,
        }
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::{PartitionIndex, Uuid};
    use milena_protocol::partition::TopicIdPartition;

    use super::super::barrier::SourceEnd;
    use super::*;

    fn round(number: u64, offset: i64, is_read_only: bool) -> PromotionRound {
        let key = TopicIdPartition::new(Uuid::from_u128(9), PartitionIndex(0));
        PromotionRound {
            number,
            now: MonotonicTime(number * 600),
            ends: [(key, SourceEnd { offset, leader_epoch: 0 })].into(),
            is_reached: true,
            is_read_only,
            offsets_round: Some(number),
        }
    }

    #[test]
    fn offsets_are_read_once_more_after_the_last_record() {
        let mut watch = PromotionWatch::default();
        assert_eq!(watch.step(round(1, 5, true)), PromotionVerdict::AwaitOffsets);
        assert_eq!(watch.step(round(2, 6, true)), PromotionVerdict::AwaitOffsets);
        assert_eq!(watch.step(round(3, 6, true)), PromotionVerdict::Open);
    }

    #[test]
    fn a_writable_source_must_rest_first() {
        let mut watch = PromotionWatch::default();
        let verdicts = [1, 2, 3].map(|number| watch.step(round(number, 5, false)));
        assert_eq!(verdicts[1..], [PromotionVerdict::AwaitQuiet, PromotionVerdict::Open]);
    }
}
