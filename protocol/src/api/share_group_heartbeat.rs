//! ShareGroupHeartbeat (76), version 1: a member of a share group joins, heartbeats and leaves
//! (KIP-932).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{PartitionIndex, Uuid};
use crate::message;

message! {
    /// The member's heartbeat. Fields that have not changed are null.
    pub struct ShareGroupHeartbeatRequest: 1..=1, flexible 0 {
        group_id: Text [0..],
        member_id: Text [0..],
        member_epoch: i32 [0..],
        rack_id: Option<Text> [0.., nullable 0..],
        subscribed_topic_names: Option<Vec<Text>> [0.., nullable 0..],
    }

    /// The member's epoch and its partitions.
    pub struct ShareGroupHeartbeatResponse: 1..=1, flexible 0 {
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
        assignment: Option<ShareGroupHeartbeatAssignment> [0.., nullable 0..],
    }

    /// The partitions assigned to a member.
    pub struct ShareGroupHeartbeatAssignment {
        /// The assigned partitions, by topic.
        topic_partitions: Vec<ShareGroupHeartbeatTopicPartitions> [0..],
    }

    /// A topic and a set of its partitions.
    pub struct ShareGroupHeartbeatTopicPartitions {
        topic_id: Uuid [0..],
        partitions: Vec<PartitionIndex> [0..],
    }
}

request!(ShareGroupHeartbeat, ShareGroupHeartbeatRequest => ShareGroupHeartbeatResponse);
