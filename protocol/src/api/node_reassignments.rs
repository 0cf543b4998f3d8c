//! ListPartitionReassignments as nodes and commands send and decode it, with tagged fields that
//! only Milena knows. Apache Kafka and earlier releases skip these fields.
//!
//! The types in [`super::list_partition_reassignments`] are released, so they cannot gain a field.

use super::list_partition_reassignments::list_reassignments;
use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, PartitionIndex};
use crate::message;

list_reassignments! {
    {
        /// Whether to return the tagged fields of the response.
        include_verdicts: bool [0.., tag 10000],
    }
    {
        /// The brokers that should get a new replica only if no other can take it.
        avoided_brokers: Vec<NodeId> [0.., tag 10000],
    }
    /// Why the reassignment is not complete, for display; empty if it is about to complete.
    wait_reason: Text [0.., tag 10000],
    /// Whether that reason is a fault, rather than a usual step of a reassignment.
    is_blocked: bool [0.., tag 10001],
}

request!(
    ListPartitionReassignments,
    ListPartitionReassignmentsRequest => ListPartitionReassignmentsResponse
);
