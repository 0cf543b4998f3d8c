//! Tracks whether this broker's replicas can replace those that a reassignment would delete.

use milena_cluster::metadata::image::{MetadataImage, PartitionImage};
use milena_cluster::replica::sync_duty::replaces_replica;
use milena_protocol::partition::TopicIdPartition;

use super::ReplicaManager;
use crate::replicas::planted::DurabilityBug;

impl ReplicaManager {
    /// Notes those of the changed partitions that are being reassigned.
    pub(super) fn note_reassignments(
        &self,
        image: &MetadataImage,
        changed: impl Iterator<Item = TopicIdPartition>,
    ) {
        for key in changed {
            let partition = image.partition(key.topic_id, key.partition);
            if partition.is_some_and(PartitionImage::is_reassigning) {
                self.reassigning.lock().insert(key);
            }
        }
    }

    pub(super) fn is_replacement(&self, partition: &PartitionImage) -> bool {
        replaces_replica(partition, self.node) && !DurabilityBug::ReplacementNotSynced.is_planted()
    }

    /// Whether a reassignment or its cancellation relies on a replica that may lack records or has
    /// not synced them yet. It covers the images that were published before the call.
    pub fn has_unsynced_replacement(&self) -> bool {
        let mut reassigning = self.reassigning.lock();
        let image = self.image();
        let mut is_unsynced = false;
        reassigning.retain(|key| {
            let partition = image.partition(key.topic_id, key.partition);
            let Some(partition) = partition.filter(|it| it.is_reassigning()) else { return false };
            is_unsynced = is_unsynced || self.holds_back_removal(*key, partition);
            true
        });
        is_unsynced
    }

    fn holds_back_removal(&self, key: TopicIdPartition, partition: &PartitionImage) -> bool {
        let (hosted, is_in_sync) = (self.find(key), partition.isr.contains(&self.node));
        if is_in_sync && self.is_replacement(partition) {
            return hosted.is_none_or(|it| !it.is_synced_replacement(partition.leader_epoch));
        }
        (is_in_sync || partition.elr.contains(&self.node))
            && !partition.adding_replicas.is_empty()
            && hosted.is_none_or(|it| it.may_lack_records() || it.reader().has_failed())
    }
}
