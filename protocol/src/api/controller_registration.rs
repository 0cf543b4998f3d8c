//! ControllerRegistration (70), version 0: a controller registers (KIP-919).

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, Uuid};
use crate::message;

message! {
    /// Registers a controller with its capabilities.
    pub struct ControllerRegistrationRequest: 0..=0, flexible 0 {
        controller_id: NodeId [0..],
        /// A random id that changes on every start of the process.
        incarnation_id: Uuid [0..],
        /// Whether a migration from ZooKeeper may continue; always false.
        zk_migration_ready: bool [0..],
        /// The node's listeners.
        listeners: Vec<ControllerRegistrationListener> [0..],
        /// The supported features and their level ranges.
        features: Vec<ControllerRegistrationFeature> [0..],
    }

    /// A named listener and its address.
    pub struct ControllerRegistrationListener {
        name: Text [0..],
        host: Text [0..],
        port: u16 [0..],
        /// 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
        security_protocol: i16 [0..],
    }

    /// A feature and its supported levels.
    pub struct ControllerRegistrationFeature {
        name: Text [0..],
        /// The lowest supported level.
        min_supported_version: i16 [0..],
        /// The highest supported level.
        max_supported_version: i16 [0..],
    }

    pub struct ControllerRegistrationResponse: 0..=0, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        /// The error message; null if there is none.
        error_message: Option<Text> [0.., nullable 0..],
    }
}

request!(ControllerRegistration, ControllerRegistrationRequest => ControllerRegistrationResponse);
