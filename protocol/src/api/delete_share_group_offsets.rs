//! DeleteShareGroupOffsets (92), version 0: deletes the start offsets of a share group's topics
//! (KIP-932).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::Uuid;
use crate::message;

message! {
    /// The topics.
    pub struct DeleteShareGroupOffsetsRequest: 0..=0, flexible 0 {
        group_id: Text [0..],
        topics: Vec<DeleteShareGroupOffsetsRequestTopic> [0..],
    }

    pub struct DeleteShareGroupOffsetsRequestTopic {
        topic_name: Text [0..],
    }

    pub struct DeleteShareGroupOffsetsResponse: 0..=0, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        responses: Vec<DeleteShareGroupOffsetsResponseTopic> [0..],
    }

    pub struct DeleteShareGroupOffsetsResponseTopic {
        topic_name: Text [0..],
        topic_id: Uuid [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
    }
}

request!(
    DeleteShareGroupOffsets,
    DeleteShareGroupOffsetsRequest => DeleteShareGroupOffsetsResponse
);
