//! ListGroups (16), versions 0–5: the groups that a broker coordinates.
//!
//! Version 4 filters by state, 5 by type.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::message;

message! {
    /// Lists the groups that a broker coordinates.
    pub struct ListGroupsRequest: 0..=5, flexible 3 {
        /// Only these states; empty means all.
        states_filter: Vec<Text> [4..],
        /// Only these types; empty means all.
        types_filter: Vec<Text> [5..],
    }

    pub struct ListGroupsResponse: 0..=5, flexible 3 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [1..],
        error_code: ErrorCode [0..],
        groups: Vec<ListGroupsGroup> [0..],
    }

    pub struct ListGroupsGroup {
        group_id: Text [0..],
        /// The type of the protocol, such as `consumer`.
        protocol_type: Text [0..],
        /// The name of the group state.
        group_state: Text [4..],
        /// The name of the group type.
        group_type: Text [5..],
    }
}

request!(ListGroups, ListGroupsRequest => ListGroupsResponse);
