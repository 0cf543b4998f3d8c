//! OffsetDelete (47), version 0: deletes committed offsets of a group (KIP-496).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::PartitionIndex;
use crate::message;

message! {
    /// Deletes the committed offsets of partitions.
    pub struct OffsetDeleteRequest: 0..=0, flexible none {
        group_id: Text [0..],
        topics: Vec<OffsetDeleteRequestTopic> [0..],
    }

    pub struct OffsetDeleteRequestTopic {
        name: Text [0..],
        partitions: Vec<OffsetDeleteRequestPartition> [0..],
    }

    pub struct OffsetDeleteRequestPartition {
        partition_index: PartitionIndex [0..],
    }

    pub struct OffsetDeleteResponse: 0..=0, flexible none {
        error_code: ErrorCode [0..],
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        topics: Vec<OffsetDeleteResponseTopic> [0..],
    }

    pub struct OffsetDeleteResponseTopic {
        name: Text [0..],
        partitions: Vec<OffsetDeleteResponsePartition> [0..],
    }

    pub struct OffsetDeleteResponsePartition {
        partition_index: PartitionIndex [0..],
        error_code: ErrorCode [0..],
    }
}

request!(OffsetDelete, OffsetDeleteRequest => OffsetDeleteResponse);
