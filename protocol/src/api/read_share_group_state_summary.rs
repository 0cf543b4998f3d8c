//! ReadShareGroupStateSummary (87), versions 0–1: reads start offsets of share partitions
//! (KIP-932).
//!
//! Version 1 added the count of completed deliveries.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, Offset, PartitionIndex, Uuid};
use crate::message;

/// Declares the API, with further fields for each requested partition and each summary.
macro_rules! read_summary { ({ $($requested:tt)* } $($fields:tt)*) => { message! {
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
        $($requested)*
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
        $($fields)*
    }
} } }
pub(super) use read_summary;

read_summary! { {} }

request!(
    ReadShareGroupStateSummary,
    ReadShareGroupStateSummaryRequest => ReadShareGroupStateSummaryResponse
);
