//! Four APIs of share groups as nodes send and decode them, with tagged fields that only Milena
//! knows. Apache Kafka and earlier releases skip these fields.
//!
//! The types in the modules of these APIs are released, so they cannot gain a field.

use bytes::Bytes;

use super::describe_share_group_offsets::describe_offsets;
use super::read_share_group_state::read_state;
use super::read_share_group_state_summary::read_summary;
use super::request;
use super::write_share_group_state::write_state;
use crate::codec::Text;
use crate::coordinator_record::share_state::ShareLoss;
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp, Uuid};
use crate::message;

read_state! {
    /// A time by which the last delivery of these records had failed; −1 if unknown, or if the
    /// group has no retry backoff.
    failed_at: Timestamp [0.., tag 10000, default Timestamp::NONE],
}

write_state! {
    /// Each replaces the stored one of its kind.
    losses: Vec<ShareLoss> [0.., tag 10000],
}

read_summary! {
    {
        /// If positive, requests the finished ranges in place of the retries.
        max_ranges_bytes: i32 [0.., tag 10030],
    }
    /// The number of records in their retry backoff; −1 if there are none.
    retry_records: i64 [0.., tag 10000, default -1],
    first_retry_at: Timestamp [0.., tag 10001, default Timestamp::NONE],
    last_retry_at: Timestamp [0.., tag 10002, default Timestamp::NONE],
    /// The digest of the finished ranges; −1 unless they were requested.
    finished_digest: i64 [0.., tag 10030, default -1],
    /// Empty if they exceed `max_ranges_bytes`.
    finished_ranges: Bytes [0.., tag 10031],
    /// Whether the log had reached the start offset in the leader epoch.
    is_start_reached: bool [0.., tag 10050],
    losses: Vec<ShareLoss> [0.., tag 10051],
}

describe_offsets! {
    {
        /// If positive, requests the finished ranges in place of the lag and the waiting records.
        max_ranges_bytes: i32 [0.., tag 10030],
    }
    /// The number of records in their retry backoff; −1 if there are none.
    retry_records: i64 [0.., tag 10000, default -1],
    first_retry_at: Timestamp [0.., tag 10001, default Timestamp::NONE],
    last_retry_at: Timestamp [0.., tag 10002, default Timestamp::NONE],
    /// The number of records in their delivery delay; −1 if there are none.
    delayed_records: i64 [0.., tag 10003, default -1],
    first_delivery_at: Timestamp [0.., tag 10004, default Timestamp::NONE],
    last_delivery_at: Timestamp [0.., tag 10005, default Timestamp::NONE],
    /// The leader's report on blocked and scheduled records, in JSON; empty if it has none.
    queue_status: Text [0.., tag 10006],
    /// The digest of the finished ranges; −1 unless they were requested.
    finished_digest: i64 [0.., tag 10030, default -1],
    /// Empty if they exceed `max_ranges_bytes`.
    finished_ranges: Bytes [0.., tag 10031],
    /// Whether the group has key order, if the finished ranges were requested.
    has_key_order: bool [0.., tag 10032],
}

/// Records that a share group does not get until they are due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaitingRecords {
    /// How many they are; at least one.
    pub records: i64,
    /// When the first of them is due.
    pub first_due_at: Timestamp,
    /// When the last of them is due.
    pub last_due_at: Timestamp,
}

impl WaitingRecords {
    /// The values of the fields if no record waits.
    pub const ABSENT: Self =
        Self { records: -1, first_due_at: Timestamp::NONE, last_due_at: Timestamp::NONE };

    /// Returns `None` unless `records` is positive.
    pub fn new(records: i64, first_due_at: Timestamp, last_due_at: Timestamp) -> Option<Self> {
        (records > 0).then_some(Self { records, first_due_at, last_due_at })
    }

    /// Returns the records of both.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            records: self.records.saturating_add(other.records),
            first_due_at: self.first_due_at.min(other.first_due_at),
            last_due_at: self.last_due_at.max(other.last_due_at),
        }
    }
}

request!(ReadShareGroupState, ReadShareGroupStateRequest => ReadShareGroupStateResponse);
request!(WriteShareGroupState, WriteShareGroupStateRequest => WriteShareGroupStateResponse);
request!(
    ReadShareGroupStateSummary,
    ReadShareGroupStateSummaryRequest => ReadShareGroupStateSummaryResponse
);
request!(
    DescribeShareGroupOffsets,
    DescribeShareGroupOffsetsRequest => DescribeShareGroupOffsetsResponse
);
