//! SyncGroup (14), versions 0–5: distributes the assignment of a classic group's generation.
//!
//! Version 3 added static members, 5 the protocol's type and name.

use bytes::Bytes;

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::message;

message! {
    /// The assignments of all members, sent by the group's leader. Other members send none.
    pub struct SyncGroupRequest: 0..=5, flexible 4 {
        group_id: Text [0..],
        /// The generation, or −1 if there is none.
        generation_id: i32 [0..],
        member_id: Text [0..],
        /// The instance id of a static member; null for a dynamic one.
        group_instance_id: Option<Text> [3.., nullable 3..],
        /// The type of the protocol, such as `consumer`.
        protocol_type: Option<Text> [5.., nullable 5..],
        /// The name of the protocol in use.
        protocol_name: Option<Text> [5.., nullable 5..],
        assignments: Vec<SyncGroupRequestAssignment> [0..],
    }

    /// One member's assignment.
    pub struct SyncGroupRequestAssignment {
        member_id: Text [0..],
        /// The member's assignment, encoded by the group protocol.
        assignment: Bytes [0..],
    }

    /// The assignment of the requesting member.
    pub struct SyncGroupResponse: 0..=5, flexible 4 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [1..],
        error_code: ErrorCode [0..],
        /// The type of the protocol, such as `consumer`.
        protocol_type: Option<Text> [5.., nullable 5..],
        /// The name of the protocol in use.
        protocol_name: Option<Text> [5.., nullable 5..],
        /// The member's assignment, encoded by the group protocol.
        assignment: Bytes [0..],
    }
}

request!(SyncGroup, SyncGroupRequest => SyncGroupResponse);
