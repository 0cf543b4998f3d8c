//! Leader epochs of the coordinator topics when keys move between their partitions.
//!
//! Transaction markers carry the leader epoch of their coordinator's partition, and a log rejects a
//! marker with a lower epoch than the producer's previous one. So a transactional id may only move
//! to a partition whose epoch is at least that of the partition that it leaves.

use milena_protocol::metadata_record::{MetadataRecord, PartitionChangeRecord};

use super::features::FeatureRange;
use crate::coordinator::placement::{has_first_placement, may_have_legacy_keys, paired_partition};
use crate::metadata::image::{BrokerImage, MILENA_VERSION, MetadataImage, TRANSACTIONS_TOPIC};

/// Returns the records that accompany the registration of a broker whose coordinators may have to
/// move transactional ids. They give paired partitions the same leader epoch.
pub(super) fn on_registration(
    image: &MetadataImage,
    before: Option<&BrokerImage>,
    features: &[FeatureRange],
) -> Vec<MetadataRecord> {
    let is_upgraded = features.iter().any(|(name, ..)| name == MILENA_VERSION)
        && (before.is_some_and(|it| !it.is_milena()) || has_first_placement(image));
    let topic = image.topic(TRANSACTIONS_TOPIC);
    let Some(topic) = topic.filter(|it| is_upgraded && may_have_legacy_keys(it.id())) else {
        return Vec::new();
    };
    let count = topic.partitions().len();
    let mut records = Vec::new();
    for (index, partition) in topic.partitions() {
        let Some(paired) = topic.partition(paired_partition(index, count)) else { continue };
        // A change record that names the leader raises the epoch by one.
        let change = PartitionChangeRecord {
            partition_id: index,
            topic_id: topic.id(),
            leader: partition.leader,
            ..Default::default()
        };
        let steps = partition.leader_epoch.0..paired.leader_epoch.0;
        records.extend(steps.map(|_| MetadataRecord::PartitionChange(change.clone())));
    }
    records
}

#[cfg(test)]
mod tests;
