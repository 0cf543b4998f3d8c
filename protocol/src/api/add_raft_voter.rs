//! AddRaftVoter (80), versions 0–1: adds a voter to the quorum (KIP-853).
//!
//! Version 1 can respond before the change is committed.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, Uuid};
use crate::message;

message! {
    /// The new voter.
    pub struct AddRaftVoterRequest: 0..=1, flexible 0 {
        cluster_id: Option<Text> [0.., nullable 0..],
        /// How long to wait for the change to complete, in milliseconds.
        timeout_ms: i32 [0..],
        voter_id: NodeId [0..],
        voter_directory_id: Uuid [0..],
        /// The node's listeners.
        listeners: Vec<AddRaftVoterListener> [0..],
        /// Whether to respond only after the change is committed.
        ack_when_committed: bool [1.., default true],
    }

    /// A named listener and its address.
    pub struct AddRaftVoterListener {
        name: Text [0..],
        host: Text [0..],
        port: u16 [0..],
    }

    /// The result of adding the voter.
    pub struct AddRaftVoterResponse: 0..=1, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
    }
}

request!(AddRaftVoter, AddRaftVoterRequest => AddRaftVoterResponse);
