//! AlterShareGroupOffsets (91), version 0: sets start offsets of a share group without members
//! (KIP-932).
//!
//! Only Milena knows the fields with tags from 10000. Apache Kafka skips them.

use bytes::Bytes;

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{Offset, PartitionIndex, Uuid};
use crate::message;

message! {
    /// The new start offsets.
    pub struct AlterShareGroupOffsetsRequest: 0..=0, flexible 0 {
        group_id: Text [0..],
        topics: Vec<AlterShareGroupOffsetsRequestTopic> [0..],
    }

    pub struct AlterShareGroupOffsetsRequestTopic {
        topic_name: Text [0..],
        partitions: Vec<AlterShareGroupOffsetsRequestPartition> [0..],
    }

    pub struct AlterShareGroupOffsetsRequestPartition {
        partition_index: PartitionIndex [0..],
        /// The first offset whose delivery is not complete; −1 if not initialised.
        start_offset: Offset [0..],
        /// The records beyond it that the group had finished before the topic was restored.
        finished_ranges: Bytes [0.., tag 10031],
    }

    pub struct AlterShareGroupOffsetsResponse: 0..=0, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        responses: Vec<AlterShareGroupOffsetsResponseTopic> [0..],
    }

    pub struct AlterShareGroupOffsetsResponseTopic {
        topic_name: Text [0..],
        topic_id: Uuid [0..],
        partitions: Vec<AlterShareGroupOffsetsResponsePartition> [0..],
    }

    pub struct AlterShareGroupOffsetsResponsePartition {
        partition_index: PartitionIndex [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
    }
}

request!(AlterShareGroupOffsets, AlterShareGroupOffsetsRequest => AlterShareGroupOffsetsResponse);
