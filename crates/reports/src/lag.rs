//! The consumer lag of a group in a partition, in offsets and in time.
//!
//! | | from | to |
//! | --- | --- | --- |
//! | offsets | the committed offset, or the log start offset if higher | the readable end |
//! | time | the timestamp of the first record from there on | now |
//!
//! An assigned partition without a committed offset counts from the log start offset. That is an
//! upper bound, because the consumer may have chosen to start later.
//!
//! As in other tools, lag counts offsets, including those of compacted records and transaction
//! markers. The time lag is based on a record that the group would receive at its isolation level.
//! If the search for that record finds none, the group has no lag of either kind.

use std::time::Duration;

use milena_client::admin::{TopicPartition, WaitingRecords};
use milena_protocol::ids::{Offset, Timestamp};
use serde::{Deserialize, Serialize};

use crate::queue::QueueStatus;
use crate::status::{StatusKind, StatusQuery, json_report};

/// The largest lag that is checked for being only transaction markers where no age is needed.
pub const MAX_MARKER_LAG: i64 = 15;

/// Requests from a group's coordinator the partitions in which deletions have overtaken the group.
#[derive(Clone, Copy, Debug)]
pub struct OvertakesQuery<'a>(pub &'a str);

impl StatusQuery for OvertakesQuery<'_> {
    const KIND: StatusKind = StatusKind::Overtakes;
    json_report!(Vec<OvertakenPartition>);

    fn name(&self) -> &str {
        self.0
    }
}

/// The records of a partition that were deleted before a group had consumed them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OvertakenPartition {
    pub topic: String,
    pub partition: i32,
    /// The number of their offsets.
    pub records: i64,
    pub end_offset: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetRange {
    /// The log start offset.
    pub first: Offset,
    /// The high watermark, or the last stable offset with `read_committed`.
    pub end: Offset,
}

/// The progress of a group in a partition, as far as it is known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionLag {
    pub partition: TopicPartition,
    /// The committed offset, or the start offset of a share group.
    pub committed: Option<Offset>,
    /// The offsets that the group may read.
    pub range: Option<OffsetRange>,
    /// The age of the oldest unread record; zero if there is none.
    pub age: Option<Duration>,
    /// The records of a share group that are in their retry backoff.
    pub retries: Option<WaitingRecords>,
    /// The records of a share group that are in their delivery delay.
    pub delayed: Option<WaitingRecords>,
    /// The records of a share group that wait for their key or their delivery time.
    pub queue: Option<QueueStatus>,
    /// The records that a share group has yet to process; some after its start offset may be done.
    pub unprocessed: Option<i64>,
    /// Whether the offsets that are left are known to hold no record for the group.
    pub is_caught_up: bool,
    /// Whether an error hides the offset of a share group.
    pub is_unavailable: bool,
    /// Whether a consumer is assigned the partition, and has not committed an offset in it. An
    /// empty range clears it.
    pub counts_from_start: bool,
}

impl PartitionLag {
    /// The progress in a partition whose log has not been looked at.
    pub fn new(partition: TopicPartition, committed: Option<Offset>) -> Self {
        Self {
            partition,
            committed,
            range: None,
            age: None,
            retries: None,
            delayed: None,
            queue: None,
            unprocessed: None,
            is_caught_up: false,
            is_unavailable: false,
            counts_from_start: false,
        }
    }

    /// Returns whether the partition is part of the group's total, even if its lag is unknown.
    pub fn is_counted(&self) -> bool {
        self.committed.is_some() || self.is_unavailable || self.counts_from_start
    }

    /// Returns whether the lag includes records that the consumer may have skipped.
    pub fn is_upper_bound(&self) -> bool {
        self.counts_from_start && self.offsets() > Some(0)
    }

    /// Returns the offset from which the lag counts.
    pub fn next(&self) -> Option<Offset> {
        let first = self.range?.first;
        Some(self.committed.or(self.counts_from_start.then_some(first))?.max(first))
    }

    /// Returns the lag in offsets, which is never negative.
    pub fn offsets(&self) -> Option<i64> {
        let unread = self.range.zip(self.next()).map(|(range, next)| (range.end.0 - next.0).max(0));
        let unread = unread.map(|unread| if self.is_caught_up { 0 } else { unread });
        // A share group's count includes records that have since been deleted.
        unread.into_iter().chain(self.unprocessed).min()
    }

    /// Returns whether the log has not been read, and the lag is small enough to be nothing but
    /// transaction markers.
    pub fn may_be_only_markers(&self) -> bool {
        self.age.is_none() && self.offsets().is_some_and(|lag| lag <= MAX_MARKER_LAG)
    }

    /// Returns the age of the oldest unread record in seconds.
    pub fn seconds(&self) -> Option<f64> {
        self.age.map(|age| age.as_secs_f64())
    }

    /// Sets the offsets that the group may read. Without lag, that also settles the age.
    pub fn set_range(&mut self, range: OffsetRange) {
        (self.range, self.is_caught_up) = (Some(range), false);
        self.counts_from_start &= range.first < range.end;
        self.age = (self.offsets() == Some(0)).then_some(Duration::ZERO);
    }

    /// Sets the age from the timestamp of the first record that the group would receive; `None` if
    /// there is no such record. A record without a timestamp has no age.
    pub fn set_oldest(&mut self, timestamp: Option<Timestamp>, now: Timestamp) {
        self.is_caught_up = timestamp.is_none();
        self.age = match timestamp {
            None => Some(Duration::ZERO),
            Some(Timestamp::NONE) => None,
            // The oldest record may not be due yet.
            Some(_) if self.queue.as_ref().is_some_and(|it| it.scheduled > 0) => None,
            // Producers' clocks may be ahead of ours.
            Some(time) => Some(Duration::from_millis(
                u64::try_from(now.0.saturating_sub(time.0)).unwrap_or(0),
            )),
        };
    }
}
