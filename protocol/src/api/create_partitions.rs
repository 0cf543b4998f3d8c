//! CreatePartitions (37), versions 0–3: adds partitions to topics.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::NodeId;
use crate::message;

message! {
    /// Topics and their new partition counts.
    pub struct CreatePartitionsRequest: 0..=3, flexible 2 {
        topics: Vec<CreatePartitionsTopic> [0..],
        /// How long to wait for the change to complete, in milliseconds.
        timeout_ms: i32 [0..],
        /// Whether to validate without making changes.
        validate_only: bool [0..],
    }

    pub struct CreatePartitionsTopic {
        name: Text [0..],
        /// The new total number of partitions.
        count: i32 [0..],
        /// Which brokers get the new replicas; null leaves it to the controller.
        assignments: Option<Vec<CreatePartitionsAssignment>> [0.., nullable 0..],
    }

    /// The replicas of one new partition.
    pub struct CreatePartitionsAssignment {
        /// The brokers that get a replica, the preferred leader first.
        broker_ids: Vec<NodeId> [0..],
    }

    pub struct CreatePartitionsResponse: 0..=3, flexible 2 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        results: Vec<CreatePartitionsTopicResult> [0..],
    }

    pub struct CreatePartitionsTopicResult {
        name: Text [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
    }
}

request!(CreatePartitions, CreatePartitionsRequest => CreatePartitionsResponse);
