//! FindCoordinator (10), versions 0–6: which broker coordinates a group, a transactional id or a
//! share partition.
//!
//! Version 1 added the kind of key, 4 several keys at once, 6 share partitions.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::NodeId;
use crate::message;

message! {
    /// Looks up coordinators.
    pub struct FindCoordinatorRequest: 0..=6, flexible 3 {
        /// The group id, transactional id or share partition key.
        key: Text [0..=3],
        /// 0 group, 1 transaction, 2 share partition.
        key_type: i8 [1..],
        /// The keys whose coordinators to look up.
        coordinator_keys: Vec<Text> [4..],
    }

    pub struct FindCoordinatorResponse: 0..=6, flexible 3 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [1..],
        error_code: ErrorCode [0..=3],
        /// The error message; null if there is none.
        error_message: Option<Text> [1..=3, nullable 1..=3],
        node_id: NodeId [0..=3],
        host: Text [0..=3],
        port: i32 [0..=3],
        /// One per key.
        coordinators: Vec<FindCoordinatorCoordinator> [4..],
    }

    pub struct FindCoordinatorCoordinator {
        /// The group id, transactional id or share partition key.
        key: Text [4..],
        node_id: NodeId [4..],
        host: Text [4..],
        port: i32 [4..],
        error_code: ErrorCode [4..],
        /// The error message; null if there is none.
        error_message: Option<Text> [4.., nullable 4..],
    }
}

request!(FindCoordinator, FindCoordinatorRequest => FindCoordinatorResponse);
