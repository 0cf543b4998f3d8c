//! DeleteTopics (20), versions 1–6: deletes topics.
//!
//! Version 5 added error messages, 6 topic ids.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::Uuid;
use crate::message;

message! {
    /// Topics to delete.
    pub struct DeleteTopicsRequest: 1..=6, flexible 4 {
        topics: Vec<DeleteTopicsTopic> [6..],
        topic_names: Vec<Text> [0..=5],
        /// How long to wait for the change to complete, in milliseconds.
        timeout_ms: i32 [0..],
    }

    pub struct DeleteTopicsTopic {
        name: Option<Text> [6.., nullable 6..],
        topic_id: Uuid [6..],
    }

    pub struct DeleteTopicsResponse: 1..=6, flexible 4 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [1..],
        responses: Vec<DeleteTopicsResult> [0..],
    }

    pub struct DeleteTopicsResult {
        name: Option<Text> [0.., nullable 6..],
        topic_id: Uuid [6..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [5.., nullable 5..],
    }
}

request!(DeleteTopics, DeleteTopicsRequest => DeleteTopicsResponse);
