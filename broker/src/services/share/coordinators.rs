//! The share coordinators, which store the state of share partitions.

use std::sync::Arc;

use milena_cluster::configs::broker_keys;
use milena_coordinators::share::coordinator::{
    ShareCoordinator, ShareCoordinatorEffect, ShareCoordinatorSettings, TOPIC,
};
use milena_protocol::ids::Offset;
use milena_replication::replicas::partition::Partition;
use milena_runtime::config::Config;
use milena_runtime::system::blocking;

use crate::coordinators::{CoordinatorResources, CoordinatorShards, InternalTopic};

/// Creates this broker's share coordinators, without loading any.
pub fn share_coordinators(
    config: &Config,
    resources: CoordinatorResources,
) -> CoordinatorShards<ShareCoordinator> {
    let min_isr = config.get(broker_keys::SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR);
    let segment_bytes = config.get(broker_keys::SHARE_COORDINATOR_STATE_TOPIC_SEGMENT_BYTES);
    let topic = InternalTopic {
        name: TOPIC,
        partitions: config.get(broker_keys::SHARE_COORDINATOR_STATE_TOPIC_NUM_PARTITIONS),
        replication_factor: config
            .get(broker_keys::SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR),
        configs: vec![
            // The coordinator deletes obsolete records itself. Compaction would remove updates.
            ("cleanup.policy", "delete".to_owned()),
            ("compression.type", "producer".to_owned()),
            ("min.insync.replicas", min_isr.to_string()),
            ("retention.ms", "-1".to_owned()),
            ("segment.bytes", segment_bytes.to_string()),
        ],
        compression: config.get(broker_keys::SHARE_COORDINATOR_STATE_TOPIC_COMPRESSION_CODEC),
        commit_timeout: config.get(broker_keys::SHARE_COORDINATOR_WRITE_TIMEOUT_MS),
    };
    let updates = config.get(broker_keys::SHARE_COORDINATOR_SNAPSHOT_UPDATE_RECORDS_PER_SNAPSHOT);
    let settings = ShareCoordinatorSettings {
        updates_per_snapshot: usize::try_from(updates).unwrap_or_default(),
        upkeep_interval: config.get(broker_keys::SHARE_COORDINATOR_STATE_TOPIC_PRUNE_INTERVAL_MS),
    };
    CoordinatorShards::new(
        topic,
        resources,
        move |partition: &Partition| {
            ShareCoordinator::new(settings, partition.index(), partition.leader_epoch())
        },
        |shard, ShareCoordinatorEffect::DeleteRecordsBefore(offset)| {
            let partition = Arc::clone(shard.partition());
            drop(blocking::spawn(move || delete_records(&partition, offset)));
        },
    )
}

fn delete_records(partition: &Partition, offset: Offset) {
    if let Err(error) = partition.delete_records_before(offset) {
        warn!(%partition, ?error, "cannot reclaim the space of old share partition states");
    }
}
