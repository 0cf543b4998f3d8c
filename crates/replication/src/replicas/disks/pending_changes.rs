//! The metadata changes that each data directory has yet to apply.
//!
//! A change only names what is outdated, and is applied with the latest image. So the changes of a
//! hung directory merge, as they do in a snapshot, and need no more memory than its replicas.
//!
//! While a replica has a pending change or an unopened log, one directory owns the log's name and
//! gets all changes of that name. That keeps them in order across moves and recreated topics.

use std::collections::BTreeMap;

use milena_protocol::codec::Text;
use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;

/// What may be outdated in a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outdated {
    /// Whether it exists, and whether it leads or follows.
    Role,
    Config,
    /// What its leader knows about the brokers of its followers.
    Brokers,
    /// Its role, if it may lack records.
    Completeness,
}

/// The pending changes of one replica.
pub(crate) struct ReplicaChange {
    pub(crate) topic: Text,
    outdated: u8,
}

impl ReplicaChange {
    pub(crate) fn has(&self, outdated: Outdated) -> bool {
        self.outdated & (1 << outdated as u8) != 0
    }
}

/// The pending changes of one directory.
#[derive(Default)]
pub(crate) struct DirectoryChanges {
    pub(crate) replicas: BTreeMap<TopicIdPartition, ReplicaChange>,
    pub(crate) removed_topics: Vec<Uuid>,
    /// Whether they are those of the first image, whose replicas are older than this process.
    pub(crate) is_first: bool,
    pub(crate) has_new_image: bool,
    /// Whether the directory has to lock the previous release out.
    pub(crate) finishes_upgrade: bool,
    /// Whether the directory has to show that it accepts writes.
    pub(crate) needs_probe: bool,
}

/// The pending changes of all directories, which are identified by their indexes.
pub(crate) struct PendingChanges {
    pub(crate) directories: Vec<DirectoryChanges>,
    /// Empty if there is only one directory.
    owners: BTreeMap<(Text, PartitionIndex, Uuid), usize>,
}

impl PendingChanges {
    pub(crate) fn new(directory_count: usize) -> Self {
        let directories = (0..directory_count).map(|_| DirectoryChanges::default()).collect();
        Self { directories, owners: BTreeMap::new() }
    }

    /// The directory that owns the name of a log, under any topic id.
    pub(crate) fn owner(&self, topic: &Text, index: PartitionIndex) -> Option<usize> {
        if self.directories.len() == 1 {
            return Some(0);
        }
        let (next, owner) = self.owners.range((topic.clone(), index, Uuid::ZERO)..).next()?;
        (next.0 == *topic && next.1 == index).then_some(*owner)
    }

    /// Queues a change in a directory, which must be the [`Self::owner`] if there is one.
    pub(crate) fn add(
        &mut self,
        directory: usize,
        (topic, key): (&Text, TopicIdPartition),
        outdated: Outdated,
    ) {
        if self.directories.len() > 1 {
            self.owners.insert((topic.clone(), key.partition, key.topic_id), directory);
        }
        let change = self.directories[directory].replicas.entry(key);
        let change = change.or_insert_with(|| ReplicaChange { topic: topic.clone(), outdated: 0 });
        change.outdated |= 1 << outdated as u8;
    }

    pub(crate) fn is_queued(&self, directory: usize, key: TopicIdPartition) -> bool {
        self.directories[directory].replicas.contains_key(&key)
    }

    /// Ends a directory's ownership of a replica, unless another change has arrived.
    pub(crate) fn release(&mut self, directory: usize, topic: &Text, key: TopicIdPartition) {
        if !self.owners.is_empty() && !self.is_queued(directory, key) {
            self.owners.remove(&(topic.clone(), key.partition, key.topic_id));
        }
    }
}
