//! The work of one data directory: its pending metadata changes, and the logs that wait to be
//! opened or deleted. It blocks on that disk, under no lock that other directories need.
//!
//! A `directory` is an index into [`ReplicaManager::directories`].

use std::collections::{BTreeMap, BTreeSet};

use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::replica::PartitionEpochState;
use milena_protocol::codec::Text;
use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;
use milena_storage::LogDirectory;

use super::ReplicaManager;
use crate::replicas::disks::opening_queue::UnopenedLogs;
use crate::replicas::disks::pending_changes::{DirectoryChanges, Outdated};

/// The number of logs opened before a broker starts serving. The others are opened while it serves,
/// starting with those that clients request.
const OPENED_AT_START: usize = 2_048;
/// The number of new logs that a metadata change creates before the next one is applied. The others
/// are queued in the same way.
const CREATED_AT_ONCE: usize = 1_024;
/// The number of logs opened per batch after that. Metadata changes wait for a batch.
const OPENED_TOGETHER: usize = 256;
/// The same for new logs in a directory that takes appends.
const CREATED_BETWEEN_PAUSES: usize = 32;
/// The number of logs deleted per batch. A shutdown waits for a batch.
const DELETED_TOGETHER: usize = 64;
/// It never exists. Removing it changes nothing, but waits for a frozen file system.
const PROBE_FILE: &str = "milena-absent";

type PartitionsByTopic = BTreeMap<Uuid, BTreeSet<PartitionIndex>>;

impl ReplicaManager {
    /// Applies a directory's pending changes. Blocks.
    pub(super) fn apply_pending(&self, directory: usize) {
        self.work(directory, 0);
    }

    /// Opens the next queued logs of a directory. New ones yield to its appends, while those from
    /// before the start have records that clients need. Blocks.
    pub fn open_next(&self, directory: usize) {
        let are_new = self.queues[directory].unopened.lock().are_all_new();
        let mut pacer = self.directories()[directory].pacer();
        if are_new && pacer.is_yielding() {
            self.work(directory, CREATED_BETWEEN_PAUSES);
            pacer.pause();
        } else {
            self.work(directory, OPENED_TOGETHER);
        }
    }

    fn work(&self, directory: usize, queued_logs: usize) {
        let mut unopened = self.queues[directory].unopened.lock();
        let mut pending = self.pending.lock();
        let (changes, image) = (std::mem::take(&mut pending.directories[directory]), self.image());
        drop(pending);
        self.apply_changes(directory, &mut unopened, &image, &changes);

        let next = unopened.take_next(queued_logs);
        let mut partitions = PartitionsByTopic::new();
        next.iter().for_each(|key| add(&mut partitions, *key));
        self.apply_roles((directory, &mut unopened), &image, &partitions, usize::MAX, true);
        self.lanes.announce();

        let opened =
            next.iter().filter_map(|it| Some((it, image.topic_by_id(it.topic_id)?.name())));
        let changed = changes.replicas.iter().map(|(key, change)| (key, &change.topic));
        let mut pending = self.pending.lock();
        for (key, topic) in changed.chain(opened).filter(|(key, _)| !unopened.contains(key)) {
            pending.release(directory, topic, *key);
        }
    }

    fn apply_changes(
        &self,
        directory: usize,
        unopened: &mut UnopenedLogs,
        image: &MetadataImage,
        changes: &DirectoryChanges,
    ) {
        let storage = &self.directories()[directory];
        if changes.needs_probe && !storage.is_offline() {
            // Only its duration matters.
            let _ = storage.disk().remove_file(&storage.path().join(PROBE_FILE));
        }
        if changes.finishes_upgrade {
            // A separate directory of the metadata log has no queue of its own.
            let of_metadata = self.metadata_directory().filter(|_| directory == 0);
            of_metadata.into_iter().chain([storage]).for_each(|it| finish_upgrade(it));
        }
        if !changes.removed_topics.is_empty() {
            self.remove_topics(directory, unopened, image, changes);
        }
        let (mut roles, mut configs) = (PartitionsByTopic::new(), PartitionsByTopic::new());
        for (key, change) in &changes.replicas {
            let is_incomplete =
                change.has(Outdated::Completeness) && self.is_still_incomplete(*key);
            if is_incomplete || change.has(Outdated::Role) {
                add(&mut roles, *key);
            } else if change.has(Outdated::Brokers)
                && let Some(hosted) = self.find(*key)
                && let Some(standing) = PartitionEpochState::of(image, key.topic_id, key.partition)
            {
                hosted.learn(standing);
            }
            if change.has(Outdated::Config) {
                add(&mut configs, *key);
            }
        }
        let logs = if changes.is_first { OPENED_AT_START } else { CREATED_AT_ONCE };
        let logs = logs / self.queues.len();
        self.apply_roles((directory, unopened), image, &roles, logs, changes.is_first);
        if changes.has_new_image {
            self.discard_undelivered_records(storage, image, &changes.removed_topics);
        }
        let may_lead = self.configure(image, &configs);
        self.apply_roles((directory, unopened), image, &may_lead, usize::MAX, false);
    }

    fn remove_topics(
        &self,
        directory: usize,
        unopened: &mut UnopenedLogs,
        image: &MetadataImage,
        changes: &DirectoryChanges,
    ) {
        let (removed, mut hosted) = (&self.queues[directory].removed, Vec::new());
        for (key, change) in &changes.replicas {
            if image.topic_by_id(key.topic_id).is_some() {
                continue;
            }
            match (unopened.remove(key), self.find(*key)) {
                (_, Some(partition)) => hosted.push(partition),
                (true, None) => removed.add_unopened(&change.topic, *key),
                (false, None) => {}
            }
        }
        let is_removed = |key: &TopicIdPartition| changes.removed_topics.contains(&key.topic_id);
        self.failed.write().retain(|key| !is_removed(key));
        self.discard(directory, hosted);
        // Their files are in the first directory.
        if directory == 0 {
            self.requests.forget(is_removed);
            self.move_targets.forget(is_removed);
        }
        // Before the client gets its response.
        removed.write_file();
    }

    /// Returns the partitions that no longer wait for the bucket.
    fn configure(&self, image: &MetadataImage, all: &PartitionsByTopic) -> PartitionsByTopic {
        let mut may_lead = PartitionsByTopic::new();
        for (topic_id, indexes) in all {
            let Some(topic) = image.topic_by_id(*topic_id) else { continue };
            let config = self.configs.topic(image, topic.name());
            for partition in indexes.iter().filter_map(|it| self.registry.find(topic_id, *it)) {
                let Some(placed) = topic.partition(partition.index()) else { continue };
                partition.tier().set_switched_off(config.is_switched_off);
                partition.configure(config.log.clone(), config.leader(placed));
                partition.fence().note_configured(image.offset());
                partition.update_synced_mark(placed.replicas.len());
                // Partitions whose records are all synced have lanes of their own.
                self.lanes.reassign_lane(&partition);
                self.throttle(&partition, &config);
                if self.configure_tiering(&partition, &config) {
                    add(&mut may_lead, partition.key());
                }
            }
        }
        may_lead
    }

    /// Runs `work` while a replica is neither opened nor removed. Blocks.
    pub(super) fn holding_replica<T>(
        &self,
        (topic, key): (&Text, TopicIdPartition),
        work: impl FnOnce() -> T,
    ) -> T {
        loop {
            // Any queued change makes the directory the owner.
            let directory = self.queue(topic, key, Outdated::Completeness);
            let unopened = self.queues[directory].unopened.lock();
            if self.pending.lock().is_queued(directory, key) {
                let result = work();
                drop(unopened);
                self.apply_pending(directory);
                return result;
            }
        }
    }

    /// Deletes the next logs of a directory's removed partitions, and returns whether more may be
    /// queued. Blocks.
    pub fn delete_next(&self, directory: usize) -> bool {
        self.queues[directory].removed.delete_next(&self.directories, DELETED_TOGETHER)
    }
}

/// Locks the previous release out of a directory. After a failure, the next start does. Blocks.
fn finish_upgrade(directory: &LogDirectory) {
    if let Err(error) = directory.finish_upgrade() {
        let path = directory.path().display();
        warn!(%path, %error, "cannot keep the previous release from opening a data directory");
    }
}

fn add(partitions: &mut PartitionsByTopic, key: TopicIdPartition) {
    partitions.entry(key.topic_id).or_default().insert(key.partition);
}
