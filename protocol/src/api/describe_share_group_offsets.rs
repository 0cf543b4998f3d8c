//! DescribeShareGroupOffsets (90), versions 0–1: start offsets of share groups (KIP-932).
//!
//! Version 1 added the lag.
//!
//! Only Milena knows the fields with tags from 10000. Apache Kafka skips them.

use bytes::Bytes;

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp, Uuid};
use crate::message;

message! {
    /// The groups and partitions.
    pub struct DescribeShareGroupOffsetsRequest: 0..=1, flexible 0 {
        groups: Vec<DescribeShareGroupOffsetsRequestGroup> [0..],
        /// If positive, requests the finished ranges in place of the lag and the waiting records.
        max_ranges_bytes: i32 [0.., tag 10030],
    }

    pub struct DescribeShareGroupOffsetsRequestGroup {
        group_id: Text [0..],
        topics: Option<Vec<DescribeShareGroupOffsetsRequestTopic>> [0.., nullable 0..],
    }

    pub struct DescribeShareGroupOffsetsRequestTopic {
        topic_name: Text [0..],
        partitions: Vec<PartitionIndex> [0..],
    }

    /// The start offsets of the requested groups.
    pub struct DescribeShareGroupOffsetsResponse: 0..=1, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        groups: Vec<DescribeShareGroupOffsetsResponseGroup> [0..],
    }

    pub struct DescribeShareGroupOffsetsResponseGroup {
        group_id: Text [0..],
        topics: Vec<DescribeShareGroupOffsetsResponseTopic> [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        /// Whether the group also has offsets in topics that the client may not describe.
        has_hidden_topics: bool [0.., tag 10000],
    }

    pub struct DescribeShareGroupOffsetsResponseTopic {
        topic_name: Text [0..],
        topic_id: Uuid [0..],
        partitions: Vec<DescribeShareGroupOffsetsResponsePartition> [0..],
    }

    pub struct DescribeShareGroupOffsetsResponsePartition {
        partition_index: PartitionIndex [0..],
        /// The first offset whose delivery is not complete; −1 if not initialised.
        start_offset: Offset [0..],
        leader_epoch: LeaderEpoch [0..],
        /// Records not delivered yet, or −1 if unknown.
        lag: i64 [1.., default -1],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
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

request!(
    DescribeShareGroupOffsets,
    DescribeShareGroupOffsetsRequest => DescribeShareGroupOffsetsResponse
);
