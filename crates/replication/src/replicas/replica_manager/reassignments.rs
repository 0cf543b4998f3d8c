//! Tracks which of this broker's logs a reassignment has to wait for, and why.

use std::collections::BTreeMap;

use milena_cluster::eligibility::ReplicaCondition;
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

    /// The logs that a reassignment or its cancellation has to wait for, each with its worst
    /// condition. It covers the images that were published before the call, and requests the scans
    /// that those need.
    pub fn awaited_logs(&self) -> BTreeMap<TopicIdPartition, ReplicaCondition> {
        let mut reassigning = self.reassigning.lock();
        let image = self.image();
        let mut awaited = BTreeMap::new();
        reassigning.retain(|key, scan| {
            let partition = image.partition(key.topic_id, key.partition);
            let Some(partition) = partition.filter(|it| it.is_reassigning()) else { return false };
            if !self.needs_scan(partition) {
                *scan = ScanState::Unneeded;
            } else if *scan != ScanState::Done {
                *scan = ScanState::Due;
                self.scan_due.notify_waiters();
            }
            let unscanned = (*scan == ScanState::Due).then_some(ReplicaCondition::Unscanned);
            let paused = || self.is_copy_paused(*key).then_some(ReplicaCondition::CopyPaused);
            let condition = self.obstacle_to_removal(*key, partition).max(unscanned);
            if let Some(condition) = condition.or_else(paused) {
                awaited.insert(*key, condition);
            }
            true
        });
        awaited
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

    /// Why this broker's log cannot replace one that the reassignment or its cancellation deletes.
    fn obstacle_to_removal(
        &self,
        key: TopicIdPartition,
        partition: &PartitionImage,
    ) -> Option<ReplicaCondition> {
        let is_in_sync = partition.isr.contains(&self.node);
        let is_replacement = is_in_sync && self.is_replacement(partition);
        let is_fallback = (is_in_sync || partition.elr.contains(&self.node))
            && !partition.adding_replicas.is_empty();
        if !is_replacement && !is_fallback {
            return None;
        }
        // A log that is not open has failed, or is about to be opened.
        let Some(replica) = self.find(key) else { return Some(ReplicaCondition::Unconfirmed) };
        if replica.reader().may_be_damaged() || replica.reader().has_failed() {
            return Some(ReplicaCondition::Damaged);
        }
        if replica.may_lack_records() {
            return Some(ReplicaCondition::Incomplete);
        }
        let is_unsynced = is_replacement && !replica.is_synced_replacement(partition.leader_epoch);
        is_unsynced.then_some(ReplicaCondition::Unsynced)
    }
}
