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

    /// The entries of one topic.
    pub struct DeleteShareGroupStateTopic {
        topic_id: Uuid [0..],
        partitions: Vec<DeleteShareGroupStatePartition> [0..],
    }

    /// The entry of one partition.
    pub struct DeleteShareGroupStatePartition {
        partition: PartitionIndex [0..],
    }

    /// The result for each item of the request.
    pub struct DeleteShareGroupStateResponse: 0..=0, flexible 0 {
        results: Vec<DeleteShareGroupStateTopicResult> [0..],
    }

    /// The response for one topic.
    pub struct DeleteShareGroupStateTopicResult {
        topic_id: Uuid [0..],
        partitions: Vec<DeleteShareGroupStatePartitionResult> [0..],
    }

    /// The response for one partition.
    pub struct DeleteShareGroupStatePartitionResult {
        partition: PartitionIndex [0..],
        /// The error, or NONE.
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
    }
}

request!(DeleteShareGroupState, DeleteShareGroupStateRequest => DeleteShareGroupStateResponse);
