//! BrokerHeartbeat (63), versions 0–2: a broker reports to the controller that it is alive
//! (KIP-631).
//!
//! Version 1 added offline log directories, 2 cordoned ones.

use super::request;
use crate::error_code::ErrorCode;
use crate::ids::{BrokerEpoch, NodeId, Offset, Uuid};
use crate::message;

/// Declares the request with additional fields.
macro_rules! heartbeat_request { ($($fields:tt)*) => { message! {
    pub struct BrokerHeartbeatRequest: 0..=2, flexible 0 {
        broker_id: NodeId [0..],
        broker_epoch: BrokerEpoch [0.., default BrokerEpoch(-1)],
        /// The metadata offset up to which the broker has applied the log.
        current_metadata_offset: Offset [0..],
        /// Whether the broker requests to be fenced.
        want_fence: bool [0..],
        /// Whether the broker requests a controlled shutdown.
        want_shut_down: bool [0..],
        /// Directories that failed.
        offline_log_dirs: Vec<Uuid> [1.., tag 0],
        /// Directories that must not get new partitions.
        cordoned_log_dirs: Option<Vec<Uuid>> [2.., nullable 2.., tag 1],
        $($fields)*
    }
} } }
pub(super) use heartbeat_request;

heartbeat_request! {}

/// Declares the response with additional fields.
macro_rules! heartbeat_response { ($($fields:tt)*) => { message! {
    /// The broker's state as the controller sees it.
    pub struct BrokerHeartbeatResponse: 0..=2, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        /// Whether the broker has applied enough of the metadata log.
        is_caught_up: bool [0..],
        /// Whether the broker is fenced.
        is_fenced: bool [0.., default true],
        /// Whether the broker may shut down now.
        should_shut_down: bool [0..],
        $($fields)*
    }
} } }
pub(super) use heartbeat_response;

heartbeat_response! {}

request!(BrokerHeartbeat, BrokerHeartbeatRequest => BrokerHeartbeatResponse);
