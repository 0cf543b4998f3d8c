//! DeleteRecords (21), versions 0–2: advances the log start offset of partitions (KIP-107).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{Offset, PartitionIndex, Uuid};
use crate::message;

message! {
    /// Partitions and their new start offsets.
    pub struct DeleteRecordsRequest: 0..=2, flexible 2 {
        topics: Vec<DeleteRecordsTopic> [0..],
        /// How long to wait for the change to complete, in milliseconds.
        timeout_ms: i32 [0..],
    }

    pub struct DeleteRecordsTopic {
        name: Text [0..],
        partitions: Vec<DeleteRecordsPartition> [0..],
        /// Milena's own: unless zero, a topic with another id fails with INCONSISTENT_TOPIC_ID.
        topic_id: Uuid [2.., tag 10000],
    }

    pub struct DeleteRecordsPartition {
        partition_index: PartitionIndex [0..],
        /// Records before this offset are deleted; −1 for all up to the high watermark.
        offset: Offset [0..],
    }

    /// The new log start offsets.
    pub struct DeleteRecordsResponse: 0..=2, flexible 2 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        topics: Vec<DeleteRecordsTopicResult> [0..],
    }

    pub struct DeleteRecordsTopicResult {
        name: Text [0..],
        partitions: Vec<DeleteRecordsPartitionResult> [0..],
    }

    pub struct DeleteRecordsPartitionResult {
        partition_index: PartitionIndex [0..],
        /// The smallest log start offset of the replicas.
        low_watermark: Offset [0..],
        error_code: ErrorCode [0..],
    }
}

request!(DeleteRecords, DeleteRecordsRequest => DeleteRecordsResponse);
