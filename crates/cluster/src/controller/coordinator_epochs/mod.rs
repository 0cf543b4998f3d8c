//! Leader epochs of the coordinator topics when keys move between their partitions.
//!
//! Transaction markers carry the leader epoch of their coordinator's partition, and a log rejects a
//! marker with a lower epoch than the producer's previous one. So a transactional id may only move
//! to a partition whose epoch is at least that of the partition that it leaves.

use std::sync::Arc;

use milena_protocol::codec::Text;
use milena_protocol::ids::NodeId;
use milena_protocol::metadata_record::{MetadataRecord, PartitionChangeRecord};

use crate::coordinator::placement::{
    KeyPlacement, ends_legacy_placement, may_have_legacy_keys, paired_partition,
};
use crate::metadata::image::{
    BrokerImage, MILENA_VERSION, MetadataImage, TRANSACTIONS_TOPIC, TopicImage,
};

const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// Returns the records that accompany a feature update. If the update ends the legacy placement,
/// every partition that exchanges keys gets a new leader epoch in the same batch, so a leader in
/// the new epoch no longer writes the keys that have moved.
pub(super) fn on_feature_update<'a>(
    image: &MetadataImage,
    mut levels: impl Iterator<Item = (&'a str, i16)>,
) -> Vec<MetadataRecord> {
    if !levels
        .any(|(name, level)| level > image.feature(name) && ends_legacy_placement(name, level))
    {
        return Vec::new();
    }
    prepare_migration(image)
}

/// Returns the records that precede a broker's unregistration. It ends the legacy placement if all
/// other brokers joined under a 0.1.0 controller, which does not record their placement.
pub(super) fn on_unregistration(image: &MetadataImage, id: NodeId) -> Vec<MetadataRecord> {
    if KeyPlacement::without_broker(image, id) == KeyPlacement::of(image) {
        return Vec::new();
    }
    prepare_migration(image)
}

fn prepare_migration(image: &MetadataImage) -> Vec<MetadataRecord> {
    let step = i32::from(KeyPlacement::of(image) == KeyPlacement::Legacy);
    let mut records = raise_epochs(image.topic(OFFSETS_TOPIC), |_, _| step);
    records.extend(raise_epochs(image.topic(TRANSACTIONS_TOPIC), |own, paired| {
        (paired - own).max(0) + step
    }));
    records
}

/// Returns the records that accompany the registration of an upgraded broker in a cluster that
/// already uses Kafka's placement. Its coordinators migrate transactional ids immediately.
pub(super) fn on_registration(
    image: &MetadataImage,
    before: Option<&BrokerImage>,
    features: &[(Text, i16, i16)],
) -> Vec<MetadataRecord> {
    let is_upgraded = before.is_some_and(|it| !it.features.contains_key(MILENA_VERSION))
        && features.iter().any(|(name, ..)| name == MILENA_VERSION);
    if !is_upgraded || KeyPlacement::of(image) == KeyPlacement::Legacy {
        return Vec::new();
    }
    raise_epochs(image.topic(TRANSACTIONS_TOPIC), |own, paired| paired - own)
}

/// Raises the leader epoch of each paired partition by `steps(own epoch, epoch of its pair)`. A
/// change record that names the leader raises the epoch by one.
fn raise_epochs(
    topic: Option<&Arc<TopicImage>>,
    steps: impl Fn(i32, i32) -> i32,
) -> Vec<MetadataRecord> {
    let Some(topic) = topic.filter(|it| may_have_legacy_keys(it.id())) else { return Vec::new() };
    let count = topic.partitions().len();
    let mut records = Vec::new();
    for (index, partition) in topic.partitions() {
        let paired = Some(paired_partition(index, count)).filter(|paired| *paired != index);
        let Some(paired) = paired.and_then(|paired| topic.partition(paired)) else { continue };
        let change = PartitionChangeRecord {
            partition_id: index,
            topic_id: topic.id(),
            leader: partition.leader,
            ..Default::default()
        };
        let steps = steps(partition.leader_epoch.0, paired.leader_epoch.0);
        records.extend((0..steps).map(|_| MetadataRecord::PartitionChange(change.clone())));
    }
    records
}

#[cfg(test)]
mod tests;
