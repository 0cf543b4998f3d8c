//! DescribeGroups (15), versions 0–6: states and members of classic groups.
//!
//! Version 3 added authorized operations, 4 static members, 6 an error message.

use bytes::Bytes;

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::message;

message! {
    /// Describes groups.
    pub struct DescribeGroupsRequest: 0..=6, flexible 5 {
        groups: Vec<Text> [0..],
        /// Whether to include the operations that the caller is authorized to perform.
        include_authorized_operations: bool [3..],
    }

    pub struct DescribeGroupsResponse: 0..=6, flexible 5 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [1..],
        groups: Vec<DescribeGroupsGroup> [0..],
    }

    pub struct DescribeGroupsGroup {
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [6.., nullable 6..],
        group_id: Text [0..],
        /// The name of the group state.
        group_state: Text [0..],
        /// The type of the protocol, such as `consumer`.
        protocol_type: Text [0..],
        /// The name of the protocol in use.
        protocol_data: Text [0..],
        members: Vec<DescribeGroupsMember> [0..],
        /// The operations that the caller is authorized to perform, as a bit field.
        authorized_operations: i32 [3.., default i32::MIN],
    }

    pub struct DescribeGroupsMember {
        member_id: Text [0..],
        /// The instance id of a static member; null for a dynamic one.
        group_instance_id: Option<Text> [4.., nullable 4..],
        client_id: Text [0..],
        /// The host that the client connects from.
        client_host: Text [0..],
        /// The member's subscription, encoded by the group protocol.
        member_metadata: Bytes [0..],
        /// The member's assignment, encoded by the group protocol.
        member_assignment: Bytes [0..],
    }
}

request!(DescribeGroups, DescribeGroupsRequest => DescribeGroupsResponse);
