//! ReadShareGroupStateSummary (87), versions 0–1: reads start offsets of share partitions
//! (KIP-932).
//!
//! Version 1 added the count of completed deliveries.
//!
//! Only Milena knows the fields with tags from 10000. Apache Kafka skips them.

use bytes::Bytes;

use super::request;
use crate::codec::Text;
use crate::coordinator_record::share_state::ShareLoss;
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp, Uuid};
use crate::message;

message! {
    /// The share partitions.
    pub struct ReadShareGroupStateSummaryRequest: 0..=1, flexible 0 {
        group_id: Text [0..],
        topics: Vec<ReadShareGroupStateSummaryTopic> [0..],
    }

    pub struct ReadShareGroupStateSummaryTopic {
        topic_id: Uuid [0..],
        partitions: Vec<ReadShareGroupStateSummaryPartition> [0..],
    }

    pub struct ReadShareGroupStateSummaryPartition {
        partition: PartitionIndex [0..],
        leader_epoch: LeaderEpoch [0..],
        /// If positive, requests the finished ranges in place of the retries.
        max_ranges_bytes: i32 [0.., tag 10030],
    }

    /// The summaries of the requested share partitions.
    pub struct ReadShareGroupStateSummaryResponse: 0..=1, flexible 0 {
        results: Vec<ReadShareGroupStateSummaryTopicResult> [0..],
    }

    pub struct ReadShareGroupStateSummaryTopicResult {
        topic_id: Uuid [0..],
        partitions: Vec<ReadShareGroupStateSummaryPartitionResult> [0..],
    }

    pub struct ReadShareGroupStateSummaryPartitionResult {
        partition: PartitionIndex [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        state_epoch: i32 [0..],
        leader_epoch: LeaderEpoch [0..],
        /// The first offset whose delivery is not complete; −1 if not initialised.
        start_offset: Offset [0..],
        /// The number of records after the start offset whose delivery is complete; −1 if unknown.
        delivery_complete_count: i32 [1.., default -1],
        /// The number of records in their retry backoff; −1 if there are none.
        retry_records: i64 [0.., tag 10000, default -1],
        first_retry_at: Timestamp [0.., tag 10001, default Timestamp::NONE],
        last_retry_at: Timestamp [0.., tag 10002, default Timestamp::NONE],
        /// The digest of the finished ranges; −1 unless they were requested.
        finished_digest: i64 [0.., tag 10030, default -1],
        /// Empty if they exceed `max_ranges_bytes`.
        finished_ranges: Bytes [0.., tag 10031],
        /// The deleted jobs that an undo gives back. Empty if they exceed `max_ranges_bytes`.
        dropped_ranges: Bytes [0.., tag 10032],
        /// Whether the log had reached the start offset in the leader epoch.
        is_start_reached: bool [0.., tag 10050],
        losses: Vec<ShareLoss> [0.., tag 10051],
    }
}

request!(
    ReadShareGroupStateSummary,
    ReadShareGroupStateSummaryRequest => ReadShareGroupStateSummaryResponse
);
