//! InitializeShareGroupState (83), version 0: creates the state of share partitions (KIP-932).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{Offset, PartitionIndex, Uuid};
use crate::message;

message! {
    /// The share partitions.
    pub struct InitializeShareGroupStateRequest: 0..=0, flexible 0 {
        group_id: Text [0..],
        topics: Vec<InitializeShareGroupStateTopic> [0..],
    }

    pub struct InitializeShareGroupStateTopic {
        topic_id: Uuid [0..],
        partitions: Vec<InitializeShareGroupStatePartition> [0..],
    }

    pub struct InitializeShareGroupStatePartition {
        partition: PartitionIndex [0..],
        state_epoch: i32 [0..],
        /// The first offset whose delivery is not complete; −1 if not initialised.
        start_offset: Offset [0..],
    }

    pub struct InitializeShareGroupStateResponse: 0..=0, flexible 0 {
        results: Vec<InitializeShareGroupStateTopicResult> [0..],
    }

    pub struct InitializeShareGroupStateTopicResult {
        topic_id: Uuid [0..],
        partitions: Vec<InitializeShareGroupStatePartitionResult> [0..],
    }

    pub struct InitializeShareGroupStatePartitionResult {
        partition: PartitionIndex [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
    }
}

request!(
    InitializeShareGroupState,
    InitializeShareGroupStateRequest => InitializeShareGroupStateResponse
);
