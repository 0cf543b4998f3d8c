//! WriteShareGroupState (85), versions 0–1: changes the state of share partitions (KIP-932).
//!
//! Version 1 added the count of completed deliveries.
//!
//! Only Milena knows the fields with tags from 10000. Apache Kafka skips them.

use super::request;
use crate::codec::Text;
use crate::coordinator_record::share_state::ShareLoss;
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, Offset, PartitionIndex, Uuid};
use crate::message;

message! {
    /// The changes.
    pub struct WriteShareGroupStateRequest: 0..=1, flexible 0 {
        group_id: Text [0..],
        topics: Vec<WriteShareGroupStateTopic> [0..],
    }

    pub struct WriteShareGroupStateTopic {
        topic_id: Uuid [0..],
        partitions: Vec<WriteShareGroupStatePartition> [0..],
    }

    pub struct WriteShareGroupStatePartition {
        partition: PartitionIndex [0..],
        state_epoch: i32 [0..],
        leader_epoch: LeaderEpoch [0..],
        /// The first offset whose delivery is not complete; −1 if not initialised.
        start_offset: Offset [0..],
        /// The number of records after the start offset whose delivery is complete; −1 if unknown.
        delivery_complete_count: i32 [1.., default -1],
        /// The states of ranges of records.
        state_batches: Vec<WriteShareGroupStateBatch> [0..],
        /// Each replaces the stored one of its kind.
        losses: Vec<ShareLoss> [0.., tag 10000],
        /// With `undo_ms`, the partition's log start offset.
        log_start_offset: Offset [0.., tag 10001, default Offset::ZERO],
        /// For how long the topic's removals can be undone, or 0.
        undo_ms: i64 [0.., tag 10002],
    }

    /// The state of a range of records.
    pub struct WriteShareGroupStateBatch {
        first_offset: Offset [0..],
        /// The last offset, inclusive.
        last_offset: Offset [0..],
        /// 0 available, 2 acknowledged, 4 archived.
        delivery_state: i8 [0..],
        /// The number of delivery attempts.
        delivery_count: i16 [0..],
    }

    pub struct WriteShareGroupStateResponse: 0..=1, flexible 0 {
        results: Vec<WriteShareGroupStateTopicResult> [0..],
    }

    pub struct WriteShareGroupStateTopicResult {
        topic_id: Uuid [0..],
        partitions: Vec<WriteShareGroupStatePartitionResult> [0..],
    }

    pub struct WriteShareGroupStatePartitionResult {
        partition: PartitionIndex [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
    }
}

request!(WriteShareGroupState, WriteShareGroupStateRequest => WriteShareGroupStateResponse);
