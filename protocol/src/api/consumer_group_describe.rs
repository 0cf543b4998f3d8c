//! ConsumerGroupDescribe (69), versions 0–1: states and members of consumer groups (KIP-848).
//!
//! Version 1 adds the member type, which identifies classic members.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{PartitionIndex, Uuid};
use crate::message;

message! {
    pub struct ConsumerGroupDescribeRequest: 0..=1, flexible 0 {
        group_ids: Vec<Text> [0..],
        /// Whether to include the operations that the caller is authorized to perform.
        include_authorized_operations: bool [0..],
    }

    /// The requested groups.
    pub struct ConsumerGroupDescribeResponse: 0..=1, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        groups: Vec<ConsumerGroupDescribeGroup> [0..],
    }

    pub struct ConsumerGroupDescribeGroup {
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
        members: Vec<ConsumerGroupDescribeMember> [0..],
        /// The operations that the caller is authorized to perform, as a bit field.
        authorized_operations: i32 [0.., default i32::MIN],
    }

    pub struct ConsumerGroupDescribeMember {
        member_id: Text [0..],
        /// The instance id of a static member; null for a dynamic one.
        instance_id: Option<Text> [0.., nullable 0..],
        rack_id: Option<Text> [0.., nullable 0..],
        member_epoch: i32 [0..],
        client_id: Text [0..],
        /// The host that the client connects from.
        client_host: Text [0..],
        subscribed_topic_names: Vec<Text> [0..],
        /// The regular expression that the member subscribes to.
        subscribed_topic_regex: Option<Text> [0.., nullable 0..],
        /// The member's current assignment.
        assignment: ConsumerGroupDescribeAssignment [0..],
        target_assignment: ConsumerGroupDescribeAssignment [0..],
        /// −1 unknown, 0 classic, 1 consumer.
        member_type: i8 [1.., default -1],
    }

    /// The partitions assigned to a member.
    pub struct ConsumerGroupDescribeAssignment {
        /// The assigned partitions, by topic.
        topic_partitions: Vec<ConsumerGroupDescribeTopicPartitions> [0..],
    }

    /// A topic and a set of its partitions.
    pub struct ConsumerGroupDescribeTopicPartitions {
        topic_id: Uuid [0..],
        topic_name: Text [0..],
        partitions: Vec<PartitionIndex> [0..],
    }
}

request!(ConsumerGroupDescribe, ConsumerGroupDescribeRequest => ConsumerGroupDescribeResponse);
