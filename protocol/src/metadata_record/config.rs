//! Records about configurations, quotas, features and producer ids.

use crate::codec::Text;
use crate::ids::{BrokerEpoch, NodeId, ProducerId};
use crate::message;

message! {
    /// Sets or removes one configuration entry of a resource.
    pub struct ConfigRecord: 0..=0, flexible 0 {
        /// The resource type: 2 topic, 4 broker, 8 broker logger, 16 client metrics, 32 group.
        resource_type: i8 [0..],
        resource_name: Text [0..],
        name: Text [0..],
        /// The value; null removes the entry.
        value: Option<Text> [0.., nullable 0..],
    }

    /// Sets or removes one quota of an entity.
    pub struct ClientQuotaRecord: 0..=0, flexible 0 {
        /// The components that identify the entity, such as a user and a client id.
        entity: Vec<ClientQuotaEntity> [0..],
        /// The quota key, such as `producer_byte_rate`.
        key: Text [0..],
        value: f64 [0..],
        /// Whether to remove the quota instead of setting it.
        remove: bool [0..],
    }

    /// One component of an entity, such as the user.
    pub struct ClientQuotaEntity {
        /// The type, such as `user`, `client-id` or `ip`.
        entity_type: Text [0..],
        /// The name; null means the default of this type.
        entity_name: Option<Text> [0.., nullable 0..],
    }

    /// Sets the level of a feature.
    pub struct FeatureLevelRecord: 0..=0, flexible 0 {
        name: Text [0..],
        /// The level in use; 0 turns the feature off.
        feature_level: i16 [0..],
    }

    /// Reserves producer ids up to a limit.
    pub struct ProducerIdsRecord: 0..=0, flexible 0 {
        broker_id: NodeId [0..],
        broker_epoch: BrokerEpoch [0.., default BrokerEpoch(-1)],
        /// The first free producer id.
        next_producer_id: ProducerId [0..],
    }

    /// The progress of a migration from ZooKeeper. Only read, never written by Milena.
    pub struct ZkMigrationStateRecord: 0..=0, flexible 0 {
        /// The step of the migration.
        zk_migration_state: i8 [0..],
    }

    /// No change. The record only advances the end of the log.
    pub struct NoOpRecord: 0..=0, flexible 0 {}
}
