//! UnregisterController (94), version 0: removes a controller's registration (KIP-1312).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::NodeId;
use crate::message;

message! {
    pub struct UnregisterControllerRequest: 0..=0, flexible 0 {
        controller_id: NodeId [0..],
    }

    pub struct UnregisterControllerResponse: 0..=0, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
    }
}

request!(UnregisterController, UnregisterControllerRequest => UnregisterControllerResponse);
