//! DescribeShareGroupOffsets (90), versions 0–1: start offsets of share groups (KIP-932).
//!
//! Version 1 added the lag.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, Offset, PartitionIndex, Uuid};
use crate::message;

/// Declares the API, with further fields for the request and each described partition.
macro_rules! describe_offsets { ({ $($requested:tt)* } $($fields:tt)*) => { message! {
    /// The groups and partitions.
    pub struct DescribeShareGroupOffsetsRequest: 0..=1, flexible 0 {
        groups: Vec<DescribeShareGroupOffsetsRequestGroup> [0..],
        $($requested)*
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
        $($fields)*
    }
} } }
pub(super) use describe_offsets;

describe_offsets! { {} }

request!(
    DescribeShareGroupOffsets,
    DescribeShareGroupOffsetsRequest => DescribeShareGroupOffsetsResponse
);
