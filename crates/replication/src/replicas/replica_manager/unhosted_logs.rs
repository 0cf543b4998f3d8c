//! Unopened logs of partitions that this broker does not host.
//!
//! The log of a *former replica*, whose partition is on other brokers, keeps its name and its marks
//! until the metadata log has been searched for its removal. So no crash can take that evidence.
//! Any other such log is quarantined at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::metadata::removals::FormerReplica;
use milena_protocol::codec::Text;
use milena_protocol::ids::PartitionIndex;
use milena_protocol::partition::TopicIdPartition;
use milena_runtime::telemetry::names::PartitionName;
use milena_storage::LogDirectory;

use super::ReplicaManager;

impl ReplicaManager {
    /// Quarantines the logs of partitions that do not exist, such as those of a topic that was
    /// deleted while this broker was down. Call it after [`Self::begin`]. Blocks.
    pub fn quarantine_stray_logs(&self) {
        self.directories.seal_marks_if_all_recorded();
        for (directory, queues) in self.directories().iter().zip(&self.queues) {
            // No replica may be opened meanwhile.
            let _unopened = queues.unopened.lock();
            self.directories.quarantine_stray_logs(
                directory,
                |name, index| {
                    let image = self.image.load();
                    let known = image.topic(name).and_then(|topic| topic.partition(index));
                    known.is_some_and(|known| known.replicas.contains(&self.node))
                },
                |name, index| self.former_replica(&self.image(), directory, name, index).is_some(),
            );
        }
    }

    /// Repeats [`Self::quarantine_stray_logs`] if a log was left, for example for lack of space or
    /// descriptors. Blocks.
    pub fn retry_stray_logs(&self) {
        if self.directories.has_leftovers.swap(false, Ordering::Relaxed) {
            self.quarantine_stray_logs();
        }
    }

    /// Deletes the logs of the former replicas that `find_removed` returns for the given image, and
    /// quarantines the others. It is not called if there are none. Blocks.
    ///
    /// # Errors
    /// That of `find_removed`. All logs then stay for the next call.
    pub fn discard_former_replicas<E>(
        &self,
        find_removed: impl FnOnce(
            &MetadataImage,
            Vec<FormerReplica>,
        ) -> Result<BTreeSet<FormerReplica>, E>,
    ) -> Result<(), E> {
        let image = self.image();
        let found: Vec<_> = (0..self.queues.len()).map(|it| self.list_former(&image, it)).collect();
        if found.iter().all(BTreeMap::is_empty) {
            return Ok(());
        }
        let all = || found.iter().flat_map(|former| former.keys().copied());
        let removed = find_removed(&image, all().collect())?;
        // A deletion takes the logs of that name from all directories, so each needs its proof.
        let kept: BTreeSet<TopicIdPartition> =
            all().filter(|it| !removed.contains(it)).map(|it| it.key).collect();
        for (directory, searched) in found.iter().enumerate().filter(|(_, it)| !it.is_empty()) {
            let (storage, queues) = (&self.directories()[directory], &self.queues[directory]);
            // A replica may have returned during the search, but none can be opened now.
            let _unopened = queues.unopened.lock();
            let current = self.list_former(&self.image(), directory);
            for (replica, topic) in searched.iter().filter(|(it, _)| current.contains_key(*it)) {
                let key = replica.key;
                if kept.contains(&key) || storage.must_keep_log(topic, key) {
                    self.directories.quarantine_log(storage, topic, key.partition);
                } else {
                    let partition = PartitionName(topic, key.partition);
                    info!(%partition, "deleting the log of a replica that was reassigned");
                    queues.removed.add_unopened(topic, key);
                }
            }
        }
        Ok(())
    }

    /// The former replicas in a directory that do not wait for deletion yet, with their topics.
    fn list_former(
        &self,
        image: &MetadataImage,
        directory: usize,
    ) -> BTreeMap<FormerReplica, Text> {
        let (storage, mut found) = (&self.directories()[directory], BTreeMap::new());
        if storage.is_offline() {
            return found;
        }
        for (name, index) in storage.unopened() {
            if let Some((replica, topic)) = self.former_replica(image, storage, &name, index)
                && !self.queues[directory].removed.contains(&(topic.clone(), index))
            {
                found.insert(replica, topic);
            }
        }
        found
    }

    fn former_replica(
        &self,
        image: &MetadataImage,
        directory: &LogDirectory,
        name: &str,
        index: PartitionIndex,
    ) -> Option<(FormerReplica, Text)> {
        let topic = image.topic(name)?;
        let is_hosted = topic.partition(index)?.replicas.contains(&self.node);
        if is_hosted || directory.topic_id_of(name, index) != Some(topic.id()) {
            return None;
        }
        let key = TopicIdPartition::new(topic.id(), index);
        Some((
            FormerReplica { key, last_epoch: directory.last_epoch_of(key) },
            topic.name().clone(),
        ))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use milena_cluster::configs::StaticValues;
    use milena_cluster::metadata::delta::MetadataChanges;
    use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, Uuid};
    use milena_protocol::metadata_record::{MetadataRecord, PartitionRecord, TopicRecord};
    use milena_storage::{DirectoryOptions, LogConfig, RealDisk, RecordValidation};

    use super::*;

    /// Broker 1 with the log of a partition that is assigned to `replica`.
    fn with_log(replica: NodeId) -> (tempfile::TempDir, Arc<ReplicaManager>) {
        let (root, node) = (tempfile::tempdir().unwrap(), NodeId(1));
        let (topic_id, partition_id) = (Uuid::from_u128(9 << 64), PartitionIndex(0));
        let open = || {
            let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(node) };
            Arc::new(LogDirectory::open(root.path(), options, Arc::new(RealDisk)).unwrap())
        };
        drop(open().open_log("t", topic_id, partition_id, LogConfig::default()).unwrap());
        let replicas = vec![replica];
        let partition = PartitionRecord {
            topic_id,
            partition_id,
            replicas,
            leader: NodeId::NONE,
            ..Default::default()
        };
        let topic = MetadataRecord::from(TopicRecord { name: "t".into(), topic_id });
        let mut image = MetadataImage::default();
        for (offset, record) in (0..).zip([topic, partition.into()]) {
            image.replay(Offset(offset), LeaderEpoch(1), &record).unwrap();
        }
        let (values, validation) = (StaticValues::default(), RecordValidation::Records);
        let manager = Arc::new(ReplicaManager::new(node, values, validation, vec![open()]));
        let changes = MetadataChanges::between(&MetadataImage::default(), &image);
        manager.apply(&Arc::new(image), &changes);
        (root, manager)
    }

    #[tokio::test]
    async fn a_removed_log_that_must_be_kept_becomes_a_stray_log() {
        let (root, manager) = with_log(NodeId(1));
        let removed = &manager.queues[0].removed;
        removed.add(manager.all().pop().unwrap(), true);
        removed.delete_next(&manager.directories, 1);
        let mut entries = root.path().read_dir().unwrap().flatten();
        assert!(entries.any(|it| it.file_name().to_string_lossy().ends_with("-stray")));
    }

    #[tokio::test]
    async fn a_former_replica_keeps_its_name_until_a_search_succeeds() {
        let (root, manager) = with_log(NodeId(2));
        for (found, stays) in [(Err("unreadable"), true), (Ok(BTreeSet::new()), false)] {
            assert_eq!(manager.discard_former_replicas(|_, _| found).is_err(), stays);
            assert_eq!(root.path().join("t-0").exists(), stays);
        }
    }
}
