//! ReadShareGroupState (84), version 0: reads the state of share partitions (KIP-932).
//!
//! Only Milena knows the fields with tags from 10000. Apache Kafka skips them.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp, Uuid};
use crate::message;

message! {
    /// The share partitions.
    pub struct ReadShareGroupStateRequest: 0..=0, flexible 0 {
        group_id: Text [0..],
        topics: Vec<ReadShareGroupStateTopic> [0..],
    }

    pub struct ReadShareGroupStateTopic {
        topic_id: Uuid [0..],
        partitions: Vec<ReadShareGroupStatePartition> [0..],
    }

    pub struct ReadShareGroupStatePartition {
        partition: PartitionIndex [0..],
        leader_epoch: LeaderEpoch [0..],
    }

    /// The state of the requested share partitions.
    pub struct ReadShareGroupStateResponse: 0..=0, flexible 0 {
        results: Vec<ReadShareGroupStateTopicResult> [0..],
    }

    pub struct ReadShareGroupStateTopicResult {
        topic_id: Uuid [0..],
        partitions: Vec<ReadShareGroupStatePartitionResult> [0..],
    }

    pub struct ReadShareGroupStatePartitionResult {
        partition: PartitionIndex [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        state_epoch: i32 [0..],
        /// The first offset whose delivery is not complete; −1 if not initialised.
        start_offset: Offset [0..],
        /// The states of ranges of records.
        state_batches: Vec<ReadShareGroupStateBatch> [0..],
    }

    /// The state of a range of records.
    pub struct ReadShareGroupStateBatch {
        first_offset: Offset [0..],
        /// The last offset, inclusive.
        last_offset: Offset [0..],
        /// 0 available, 2 acknowledged, 4 archived.
        delivery_state: i8 [0..],
        /// The number of delivery attempts.
        delivery_count: i16 [0..],
        /// A time by which the last delivery of these records had failed; −1 if unknown, or if the
        /// group has no retry backoff.
        failed_at: Timestamp [0.., tag 10000, default Timestamp::NONE],
    }
}

request!(ReadShareGroupState, ReadShareGroupStateRequest => ReadShareGroupStateResponse);
