//! ListPartitionReassignments (46), version 0: the reassignments in progress (KIP-455).
//!
//! Only Milena knows the fields with tags from 10000. Apache Kafka skips them.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, PartitionIndex};
use crate::message;

message! {
    /// Lists reassignments.
    pub struct ListPartitionReassignmentsRequest: 0..=0, flexible 0 {
        /// The request timeout, in milliseconds.
        timeout_ms: i32 [0.., default 60_000],
        /// The topics; null means all.
        topics: Option<Vec<ListPartitionReassignmentsTopic>> [0.., nullable 0..],
        /// Whether to return the tagged fields of the response.
        include_verdicts: bool [0.., tag 10000],
    }

    pub struct ListPartitionReassignmentsTopic {
        name: Text [0..],
        partition_indexes: Vec<PartitionIndex> [0..],
    }

    pub struct ListPartitionReassignmentsResponse: 0..=0, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
        topics: Vec<ListPartitionReassignmentsTopicResponse> [0..],
        /// The brokers that should get a new replica only if no other can take it.
        avoided_brokers: Vec<NodeId> [0.., tag 10000],
    }

    pub struct ListPartitionReassignmentsTopicResponse {
        name: Text [0..],
        partitions: Vec<ListPartitionReassignmentsPartitionResponse> [0..],
    }

    pub struct ListPartitionReassignmentsPartitionResponse {
        partition_index: PartitionIndex [0..],
        /// The replicas, the preferred leader first.
        replicas: Vec<NodeId> [0..],
        /// Replicas that a reassignment adds.
        adding_replicas: Vec<NodeId> [0..],
        /// Replicas that a reassignment removes.
        removing_replicas: Vec<NodeId> [0..],
        /// Why the reassignment is not complete, for display; empty if it is about to complete.
        wait_reason: Text [0.., tag 10000],
        /// Whether that reason is a fault, rather than a usual step of a reassignment.
        is_blocked: bool [0.., tag 10001],
    }
}

request!(
    ListPartitionReassignments,
    ListPartitionReassignmentsRequest => ListPartitionReassignmentsResponse
);
