//! UnregisterBroker (64), version 0: removes a broker's registration (KIP-631).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::NodeId;
use crate::message;

message! {
    pub struct UnregisterBrokerRequest: 0..=0, flexible 0 {
        broker_id: NodeId [0..],
    }

    pub struct UnregisterBrokerResponse: 0..=0, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
    }
}

request!(UnregisterBroker, UnregisterBrokerRequest => UnregisterBrokerResponse);
