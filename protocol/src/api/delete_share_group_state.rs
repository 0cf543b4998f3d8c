//! DeleteShareGroupState (86), version 0: deletes the state of share partitions (KIP-932).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{PartitionIndex, Uuid};
use crate::message;

message! {
    /// The share partitions.
    pub struct DeleteShareGroupStateRequest: 0..=0, flexible 0 {
        group_id: Text [0..],
        topics: Vec<DeleteShareGroupStateTopic> [0..],
    }

    pub struct DeleteShareGroupStateTopic {
        topic_id: Uuid [0..],
        partitions: Vec<DeleteShareGroupStatePartition> [0..],
    }

    pub struct DeleteShareGroupStatePartition {
        partition: PartitionIndex [0..],
    }

    pub struct DeleteShareGroupStateResponse: 0..=0, flexible 0 {
        results: Vec<DeleteShareGroupStateTopicResult> [0..],
    }

    pub struct DeleteShareGroupStateTopicResult {
        topic_id: Uuid [0..],
        partitions: Vec<DeleteShareGroupStatePartitionResult> [0..],
    }

    pub struct DeleteShareGroupStatePartitionResult {
        partition: PartitionIndex [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
    }
}

request!(DeleteShareGroupState, DeleteShareGroupStateRequest => DeleteShareGroupStateResponse);
