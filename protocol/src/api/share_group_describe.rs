//! ShareGroupDescribe (77), version 1: states and members of share groups (KIP-932).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{PartitionIndex, Uuid};
use crate::message;

message! {
    pub struct ShareGroupDescribeRequest: 1..=1, flexible 0 {
        group_ids: Vec<Text> [0..],
        /// Whether to include the operations that the caller is authorized to perform.
        include_authorized_operations: bool [0..],
    }

    /// The requested groups.
    pub struct ShareGroupDescribeResponse: 1..=1, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        groups: Vec<ShareGroupDescribeGroup> [0..],
    }

    pub struct ShareGroupDescribeGroup {
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        group_id: Text [0..],
        /// The name of the group state.
        group_state: Text [0..],
        group_epoch: i32 [0..],
        /// The group epoch that the assignment belongs to.
        assignment_epoch: i32 [0..],
        /// The assignor in use.
        assignor_name: Text [0..],
        members: Vec<ShareGroupDescribeMember> [0..],
        /// The operations that the caller is authorized to perform, as a bit field.
        authorized_operations: i32 [0.., default i32::MIN],
    }

    pub struct ShareGroupDescribeMember {
        member_id: Text [0..],
        rack_id: Option<Text> [0.., nullable 0..],
        member_epoch: i32 [0..],
        client_id: Text [0..],
        /// The host that the client connects from.
        client_host: Text [0..],
        subscribed_topic_names: Vec<Text> [0..],
        /// The member's current assignment.
        assignment: ShareGroupDescribeAssignment [0..],
    }

    /// The partitions assigned to a member.
    pub struct ShareGroupDescribeAssignment {
        /// The assigned partitions, by topic.
        topic_partitions: Vec<ShareGroupDescribeTopicPartitions> [0..],
    }

    /// A topic and a set of its partitions.
    pub struct ShareGroupDescribeTopicPartitions {
        topic_id: Uuid [0..],
        topic_name: Text [0..],
        partitions: Vec<PartitionIndex> [0..],
    }
}

request!(ShareGroupDescribe, ShareGroupDescribeRequest => ShareGroupDescribeResponse);
