//! LeaveGroup (13), versions 0–5: leaves a classic group.
//!
//! Version 3 takes several members and static ones, 5 a reason.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::message;

message! {
    /// Members that leave.
    pub struct LeaveGroupRequest: 0..=5, flexible 4 {
        group_id: Text [0..],
        member_id: Text [0..=2],
        members: Vec<LeaveGroupMember> [3..],
    }

    pub struct LeaveGroupMember {
        member_id: Text [3..],
        /// The instance id of a static member; null for a dynamic one.
        group_instance_id: Option<Text> [3.., nullable 3..],
        /// A human-readable reason.
        reason: Option<Text> [5.., nullable 5..],
    }

    pub struct LeaveGroupResponse: 0..=5, flexible 4 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [1..],
        error_code: ErrorCode [0..],
        members: Vec<LeaveGroupMemberResponse> [3..],
    }

    pub struct LeaveGroupMemberResponse {
        member_id: Text [3..],
        /// The instance id of a static member; null for a dynamic one.
        group_instance_id: Option<Text> [3.., nullable 3..],
        error_code: ErrorCode [3..],
    }
}

request!(LeaveGroup, LeaveGroupRequest => LeaveGroupResponse);
