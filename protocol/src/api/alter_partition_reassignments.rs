//! AlterPartitionReassignments (45), versions 0–1: starts or cancels partition reassignments
//! (KIP-455).
//!
//! Version 1 can forbid a change of the replication factor.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, PartitionIndex};
use crate::message;

message! {
    /// The new replicas.
    pub struct AlterPartitionReassignmentsRequest: 0..=1, flexible 0 {
        /// How long to wait for the change to complete, in milliseconds.
        timeout_ms: i32 [0.., default 60_000],
        /// Whether the replication factor may change.
        allow_replication_factor_change: bool [1.., default true],
        topics: Vec<AlterPartitionReassignmentsTopic> [0..],
    }

    pub struct AlterPartitionReassignmentsTopic {
        name: Text [0..],
        partitions: Vec<AlterPartitionReassignmentsPartition> [0..],
    }

    pub struct AlterPartitionReassignmentsPartition {
        partition_index: PartitionIndex [0..],
        /// The new replicas; null cancels.
        replicas: Option<Vec<NodeId>> [0.., nullable 0..],
    }

    pub struct AlterPartitionReassignmentsResponse: 0..=1, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        /// Whether the replication factor may change.
        allow_replication_factor_change: bool [1.., default true],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        responses: Vec<AlterPartitionReassignmentsTopicResponse> [0..],
    }

    pub struct AlterPartitionReassignmentsTopicResponse {
        name: Text [0..],
        partitions: Vec<AlterPartitionReassignmentsPartitionResponse> [0..],
    }

    pub struct AlterPartitionReassignmentsPartitionResponse {
        partition_index: PartitionIndex [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
    }
}

request!(
    AlterPartitionReassignments,
    AlterPartitionReassignmentsRequest => AlterPartitionReassignmentsResponse
);
