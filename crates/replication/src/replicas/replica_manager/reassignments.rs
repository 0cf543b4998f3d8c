//! Tracks whether this broker's replicas can replace those that a reassignment would delete.

use milena_cluster::metadata::image::{MetadataImage, PartitionImage};
use milena_cluster::replica::sync_duty::replaces_replica;
use milena_protocol::partition::TopicIdPartition;

use super::{ReplicaManager, ScanState};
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
                self.reassigning.lock().entry(key).or_default();
            } else if let Some(scan) = self.reassigning.lock().get_mut(&key) {
                // Another reassignment may begin before the next heartbeat.
                *scan = ScanState::Unneeded;
            }
        }
    }

    pub(super) fn is_replacement(&self, partition: &PartitionImage) -> bool {
        replaces_replica(partition, self.node) && !DurabilityBug::ReplacementNotSynced.is_planted()
    }

    /// Whether a reassignment or its cancellation relies on a replica that may lack records or has
    /// not synced them yet. It covers the images that were published before the call, and requests
    /// the scans that those need.
    pub fn has_unsynced_replacement(&self) -> bool {
        let mut reassigning = self.reassigning.lock();
        let image = self.image();
        let mut is_unsynced = false;
        reassigning.retain(|key, scan| {
            let partition = image.partition(key.topic_id, key.partition);
            let Some(partition) = partition.filter(|it| it.is_reassigning()) else { return false };
            if !self.needs_scan(partition) {
                *scan = ScanState::Unneeded;
            } else if *scan != ScanState::Done {
                (*scan, is_unsynced) = (ScanState::Due, true);
                self.scan_due.notify_waiters();
            }
            is_unsynced = is_unsynced || self.holds_back_removal(*key, partition);
            true
        });
        is_unsynced
    }

    /// The partitions whose reassignment waits for a scan of this broker's log.
    pub fn due_scans(&self) -> Vec<TopicIdPartition> {
        let reassigning = self.reassigning.lock();
        let due = reassigning.iter().filter(|(_, scan)| **scan == ScanState::Due);
        due.map(|(key, _)| *key).collect()
    }

    /// Notes that a scan has ended, and has recorded any damage in the log.
    pub fn note_scan(&self, key: TopicIdPartition) {
        if let Some(scan @ ScanState::Due) = self.reassigning.lock().get_mut(&key) {
            *scan = ScanState::Done;
        }
    }

    /// An added replica needs no scan, because it has just checked every batch that it copied.
    fn needs_scan(&self, partition: &PartitionImage) -> bool {
        self.is_replacement(partition)
            && partition.isr.contains(&self.node)
            && !partition.adding_replicas.contains(&self.node)
    }

    fn holds_back_removal(&self, key: TopicIdPartition, partition: &PartitionImage) -> bool {
        let intact = self.find(key).filter(|it| !it.reader().may_be_damaged());
        let is_in_sync = partition.isr.contains(&self.node);
        if is_in_sync && self.is_replacement(partition) {
            return intact.is_none_or(|it| !it.is_synced_replacement(partition.leader_epoch));
        }
        (is_in_sync || partition.elr.contains(&self.node))
            && !partition.adding_replicas.is_empty()
            && intact.is_none_or(|it| it.may_lack_records() || it.reader().has_failed())
    }
}
