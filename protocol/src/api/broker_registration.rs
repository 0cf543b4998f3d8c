//! BrokerRegistration (62), versions 0–4: a broker registers with the controller (KIP-631).
//!
//! Version 2 added log directories, 3 the previous broker epoch, 4 features with a minimum of 0.

use super::request;
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{BrokerEpoch, NodeId, Uuid};
use crate::message;

message! {
    /// Registers a broker with its capabilities.
    pub struct BrokerRegistrationRequest: 0..=4, flexible 0 {
        broker_id: NodeId [0..],
        cluster_id: Text [0..],
        /// A random id that changes on every start of the process.
        incarnation_id: Uuid [0..],
        /// The node's listeners.
        listeners: Vec<BrokerRegistrationListener> [0..],
        /// The supported features and their level ranges.
        features: Vec<BrokerRegistrationFeature> [0..],
        rack: Option<Text> [0.., nullable 0..],
        /// Whether it is migrating from ZooKeeper; always false.
        is_migrating_zk_broker: bool [1..],
        /// The ids of the broker's log directories.
        log_dirs: Vec<Uuid> [2..],
        /// The broker epoch before the last clean shutdown, or −1 if there is none.
        previous_broker_epoch: BrokerEpoch [3.., default BrokerEpoch(-1)],
    }

    /// A named listener and its address.
    pub struct BrokerRegistrationListener {
        name: Text [0..],
        host: Text [0..],
        port: u16 [0..],
        /// 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
        security_protocol: i16 [0..],
    }

    /// A feature and its supported levels.
    pub struct BrokerRegistrationFeature {
        name: Text [0..],
        /// The lowest supported level.
        min_supported_version: i16 [0..],
        /// The highest supported level.
        max_supported_version: i16 [0..],
    }

    /// The broker's epoch.
    pub struct BrokerRegistrationResponse: 0..=4, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        error_code: ErrorCode [0..],
        broker_epoch: BrokerEpoch [0.., default BrokerEpoch(-1)],
    }
}

request!(BrokerRegistration, BrokerRegistrationRequest => BrokerRegistrationResponse);
