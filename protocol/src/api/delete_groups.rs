//! DeleteGroups (42), versions 0–3: deletes groups and their offsets.
//!
//! Version 3 adds an error message for each group (KIP-1331).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::message;

message! {
    /// Groups to delete.
    pub struct DeleteGroupsRequest: 0..=3, flexible 2 {
        groups_names: Vec<Text> [0..],
    }

    pub struct DeleteGroupsResponse: 0..=3, flexible 2 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        results: Vec<DeleteGroupsResult> [0..],
    }

    pub struct DeleteGroupsResult {
        group_id: Text [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [3.., nullable 3..],
    }
}

request!(DeleteGroups, DeleteGroupsRequest => DeleteGroupsResponse);
