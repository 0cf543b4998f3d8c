//! The transaction coordinators.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::configs::broker_keys;
use milena_coordinators::key_migration::StateKind;
use milena_coordinators::transaction::{
    TransactionCoordinator, TransactionEffect, TransactionMarkers, TransactionSettings,
};
use milena_protocol::record::Compression;
use milena_replication::replicas::partition::Partition;
use milena_runtime::config::Config;

use super::internal_topic::InternalTopic;
use super::key_migration::KeyMigration;
use super::resources::CoordinatorResources;
use super::shard::CoordinatorShard;
use super::shards::CoordinatorShards;

/// How long a response may wait for its records to be committed.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Creates this broker's transaction coordinators, without loading any. `write_markers` writes the
/// markers of an ended transaction and must not block.
pub fn transaction_coordinators(
    config: &Config,
    resources: CoordinatorResources,
    write_markers: impl Fn(Arc<CoordinatorShard<TransactionCoordinator>>, TransactionMarkers)
    + Send
    + Sync
    + 'static,
) -> CoordinatorShards<TransactionCoordinator> {
    let min_isr = config.get(broker_keys::TRANSACTION_STATE_LOG_MIN_ISR);
    let segment_bytes = config.get(broker_keys::TRANSACTION_STATE_LOG_SEGMENT_BYTES);
    let topic = InternalTopic {
        name: "__transaction_state",
        partitions: config.get(broker_keys::TRANSACTION_STATE_LOG_NUM_PARTITIONS),
        replication_factor: config.get(broker_keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR),
        configs: vec![
            ("cleanup.policy", "compact".to_owned()),
            ("compression.type", "uncompressed".to_owned()),
            // Brokers sync it anyway, but the controller relies only on this after a power cut.
            ("flush.messages", "1".to_owned()),
            ("min.insync.replicas", min_isr.to_string()),
            ("segment.bytes", segment_bytes.to_string()),
            ("unclean.leader.election.enable", "false".to_owned()),
        ],
        compression: Compression::None,
        commit_timeout: COMMIT_TIMEOUT,
    };
    let settings = TransactionSettings {
        max_timeout_ms: config.get(broker_keys::TRANSACTION_MAX_TIMEOUT_MS),
        id_expiration: config.get(broker_keys::TRANSACTIONAL_ID_EXPIRATION_MS),
        ..TransactionSettings::default()
    };
    let migration = KeyMigration::new(StateKind::Transactions, config, &resources);
    CoordinatorShards::new(
        topic,
        resources,
        move |partition: &Partition| {
            TransactionCoordinator::new(settings.clone(), partition.leader_epoch())
        },
        move |shard, TransactionEffect::WriteMarkers(markers)| {
            write_markers(Arc::clone(shard), markers);
        },
    )
    .with_migration(migration)
}
