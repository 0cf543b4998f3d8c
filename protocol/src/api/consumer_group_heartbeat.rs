//! ConsumerGroupHeartbeat (68), versions 0–1: a member of a consumer group joins, heartbeats and
//! leaves (KIP-848).
//!
//! Version 1 subscribes by regular expression.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{PartitionIndex, Uuid};
use crate::message;

message! {
    /// The member's heartbeat. Fields that have not changed are null.
    pub struct ConsumerGroupHeartbeatRequest: 0..=1, flexible 0 {
        group_id: Text [0..],
        member_id: Text [0..],
        member_epoch: i32 [0..],
        /// The instance id of a static member; null for a dynamic one.
        instance_id: Option<Text> [0.., nullable 0..],
        rack_id: Option<Text> [0.., nullable 0..],
        /// How long a member may take to revoke its partitions, in milliseconds.
        rebalance_timeout_ms: i32 [0.., default -1],
        subscribed_topic_names: Option<Vec<Text>> [0.., nullable 0..],
        /// The regular expression that the member subscribes to.
        subscribed_topic_regex: Option<Text> [1.., nullable 1..],
        /// The member's preferred server-side assignor, or null to let the broker choose.
        server_assignor: Option<Text> [0.., nullable 0..],
        /// The partitions that the member owns.
        topic_partitions: Option<Vec<ConsumerGroupHeartbeatTopicPartitions>> [0.., nullable 0..],
    }

    /// A topic and a set of its partitions.
    pub struct ConsumerGroupHeartbeatTopicPartitions {
        topic_id: Uuid [0..],
        partitions: Vec<PartitionIndex> [0..],
    }

    /// The member's epoch and its target assignment.
    pub struct ConsumerGroupHeartbeatResponse: 0..=1, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        member_id: Option<Text> [0.., nullable 0..],
        member_epoch: i32 [0..],
        /// Milliseconds until the next heartbeat.
        heartbeat_interval_ms: i32 [0..],
        /// The member's new assignment, or null if it is unchanged.
        assignment: Option<ConsumerGroupHeartbeatAssignment> [0.., nullable 0..],
    }

    /// The partitions assigned to a member.
    pub struct ConsumerGroupHeartbeatAssignment {
        /// The assigned partitions, by topic.
        topic_partitions: Vec<ConsumerGroupHeartbeatResponseTopicPartitions> [0..],
    }

    /// A topic and a set of its partitions.
    pub struct ConsumerGroupHeartbeatResponseTopicPartitions {
        topic_id: Uuid [0..],
        partitions: Vec<PartitionIndex> [0..],
    }
}

request!(ConsumerGroupHeartbeat, ConsumerGroupHeartbeatRequest => ConsumerGroupHeartbeatResponse);
