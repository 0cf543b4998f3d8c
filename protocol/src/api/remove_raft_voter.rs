//! RemoveRaftVoter (81), version 0: removes a voter from the quorum (KIP-853).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, Uuid};
use crate::message;

message! {
    pub struct RemoveRaftVoterRequest: 0..=0, flexible 0 {
        cluster_id: Option<Text> [0.., nullable 0..],
        voter_id: NodeId [0..],
        voter_directory_id: Uuid [0..],
    }

    /// The result of removing the voter.
    pub struct RemoveRaftVoterResponse: 0..=0, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
    }
}

request!(RemoveRaftVoter, RemoveRaftVoterRequest => RemoveRaftVoterResponse);
