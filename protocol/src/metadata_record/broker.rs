//! Records about brokers and controllers.

use crate::codec::Text;
use crate::ids::{BrokerEpoch, NodeId, Uuid};
use crate::message;

message! {
    /// Registers a broker. The offset of this record is its broker epoch.
    pub struct RegisterBrokerRecord: 0..=4, flexible 0 {
        broker_id: NodeId [0..],
        /// Whether it is migrating from ZooKeeper; always false.
        is_migrating_zk_broker: bool [2..],
        /// A random id that changes on every start of the process.
        incarnation_id: Uuid [0..],
        broker_epoch: BrokerEpoch [0..],
        /// The node's listeners.
        end_points: Vec<RegisterBrokerEndpoint> [0..],
        /// The supported features and their level ranges.
        features: Vec<RegisterBrokerFeature> [0..],
        rack: Option<Text> [0.., nullable 0..],
        /// Whether it is fenced.
        fenced: bool [0.., default true],
        /// Whether it is in a controlled shutdown.
        in_controlled_shutdown: bool [1..],
        /// The ids of the broker's log directories.
        log_dirs: Vec<Uuid> [3.., tag 0],
        /// Directories that must not get new partitions.
        cordoned_log_dirs: Option<Vec<Uuid>> [4.., nullable 4.., tag 1],
    }

    /// A named listener and its address.
    pub struct RegisterBrokerEndpoint {
        name: Text [0..],
        host: Text [0..],
        port: u16 [0..],
        /// 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
        security_protocol: i16 [0..],
    }

    /// A feature and its supported levels.
    pub struct RegisterBrokerFeature {
        name: Text [0..],
        /// The lowest supported level.
        min_supported_version: i16 [0..],
        /// The highest supported level.
        max_supported_version: i16 [0..],
    }

    /// Removes a broker's registration.
    pub struct UnregisterBrokerRecord: 0..=0, flexible 0 {
        broker_id: NodeId [0..],
        broker_epoch: BrokerEpoch [0..],
    }

    /// Removes a controller's registration (KIP-1312).
    pub struct UnregisterControllerRecord: 0..=0, flexible 0 {
        controller_id: NodeId [0..],
    }

    /// Fences a broker, which then leads no partition and is in no ISR (superseded by
    /// BrokerRegistrationChangeRecord).
    pub struct FenceBrokerRecord: 0..=0, flexible 0 {
        id: i32 [0..],
        epoch: BrokerEpoch [0..],
    }

    /// Unfences a broker (superseded by BrokerRegistrationChangeRecord).
    pub struct UnfenceBrokerRecord: 0..=0, flexible 0 {
        id: i32 [0..],
        epoch: BrokerEpoch [0..],
    }

    /// Changes parts of a broker's registration. Missing fields stay unchanged.
    pub struct BrokerRegistrationChangeRecord: 0..=3, flexible 0 {
        broker_id: NodeId [0..],
        broker_epoch: BrokerEpoch [0..],
        /// −1 unfences, 0 unchanged, 1 fences.
        fenced: i8 [0.., tag 0],
        /// 0 unchanged, 1 the broker is in a controlled shutdown.
        in_controlled_shutdown: i8 [1.., tag 1],
        /// The ids of the broker's log directories.
        log_dirs: Vec<Uuid> [2.., tag 2],
        /// Directories that must not get new partitions.
        cordoned_log_dirs: Option<Vec<Uuid>> [3.., nullable 3.., tag 3],
    }

    /// Registers a controller (KIP-919).
    pub struct RegisterControllerRecord: 0..=0, flexible 0 {
        controller_id: NodeId [0..],
        /// A random id that changes on every start of the process.
        incarnation_id: Uuid [0..],
        /// Whether a migration from ZooKeeper may continue; always false.
        zk_migration_ready: bool [0..],
        /// The node's listeners.
        end_points: Vec<RegisterControllerEndpoint> [0..],
        /// The supported features and their level ranges.
        features: Vec<RegisterControllerFeature> [0..],
    }

    /// A named listener and its address.
    pub struct RegisterControllerEndpoint {
        name: Text [0..],
        host: Text [0..],
        port: u16 [0..],
        /// 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
        security_protocol: i16 [0..],
    }

    /// A feature and its supported levels.
    pub struct RegisterControllerFeature {
        name: Text [0..],
        /// The lowest supported level.
        min_supported_version: i16 [0..],
        /// The highest supported level.
        max_supported_version: i16 [0..],
    }
}
