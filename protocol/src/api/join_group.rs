//! JoinGroup (11), versions 0–9: joins a classic group and waits for the next generation.
//!
//! Version 4 makes new members join twice, 5 added static members, 7 the protocol type, 8 a reason,
//! 9 lets the leader skip the assignment.

use bytes::Bytes;

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::message;

message! {
    /// Joins a group.
    pub struct JoinGroupRequest: 0..=9, flexible 6 {
        group_id: Text [0..],
        /// Milliseconds without a heartbeat after which the member is removed.
        session_timeout_ms: i32 [0..],
        /// How long a member may take to revoke its partitions, in milliseconds.
        rebalance_timeout_ms: i32 [1.., default -1],
        member_id: Text [0..],
        /// The instance id of a static member; null for a dynamic one.
        group_instance_id: Option<Text> [5.., nullable 5..],
        /// The type of the protocol, such as `consumer`.
        protocol_type: Text [0..],
        /// The protocols that the member supports, in order of preference.
        protocols: Vec<JoinGroupRequestProtocol> [0..],
        /// A human-readable reason.
        reason: Option<Text> [8.., nullable 8..],
    }

    /// A protocol and the member's metadata for it.
    pub struct JoinGroupRequestProtocol {
        name: Text [0..],
        /// The member's metadata, encoded by the group protocol.
        metadata: Bytes [0..],
    }

    /// The generation, and for its leader all members.
    pub struct JoinGroupResponse: 0..=9, flexible 6 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [2..],
        error_code: ErrorCode [0..],
        /// The generation, or −1 if there is none.
        generation_id: i32 [0.., default -1],
        /// The type of the protocol, such as `consumer`.
        protocol_type: Option<Text> [7.., nullable 7..],
        /// The name of the protocol in use.
        protocol_name: Option<Text> [0.., nullable 7..],
        /// The member id of the group leader.
        leader: Text [0..],
        /// Whether the leader can skip the assignment.
        skip_assignment: bool [9..],
        member_id: Text [0..],
        /// All members of the group. Only the leader receives them.
        members: Vec<JoinGroupResponseMember> [0..],
    }

    pub struct JoinGroupResponseMember {
        member_id: Text [0..],
        /// The instance id of a static member; null for a dynamic one.
        group_instance_id: Option<Text> [5.., nullable 5..],
        /// The member's metadata, encoded by the group protocol.
        metadata: Bytes [0..],
    }
}

request!(JoinGroup, JoinGroupRequest => JoinGroupResponse);
