//! Heartbeat (12), versions 0–4: keeps a member in a classic group.
//!
//! Version 3 added static members.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::message;

message! {
    pub struct HeartbeatRequest: 0..=4, flexible 4 {
        group_id: Text [0..],
        /// The generation, or −1 if there is none.
        generation_id: i32 [0..],
        member_id: Text [0..],
        /// The instance id of a static member; null for a dynamic one.
        group_instance_id: Option<Text> [3.., nullable 3..],
    }

    /// Whether the member still belongs to the generation.
    pub struct HeartbeatResponse: 0..=4, flexible 4 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [1..],
        error_code: ErrorCode [0..],
    }
}

request!(Heartbeat, HeartbeatRequest => HeartbeatResponse);
