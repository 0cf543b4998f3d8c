//! Handles AlterReplicaLogDirs: the current and the requested data directory of each replica.
//! Also reports the copies that wait for space in a directory.

use std::path::Path;
use std::sync::Arc;

use milena_cluster::controller::directories::DirectoryAssignment;
use milena_cluster::metadata::batch::DIRECTORIES;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_protocol::partition::{TopicIdPartition, TopicPartition};
use milena_storage::{LogDirectory, SpaceState, fits_future_name};

use super::super::partition::Partition;
use super::ReplicaManager;
use crate::replicas::disks::directory_moves::{ActiveMoves, ReplicaMove};

/// Bounds the memory of requests for partitions that are never created.
const MAX_EARLY_REQUESTS: usize = 10_000;

impl ReplicaManager {
    /// The moves between directories that are under way.
    pub fn moves(&self) -> &ActiveMoves {
        &self.moves
    }

    /// Whether this broker's copy of a partition from its leader waits for disk space.
    pub(super) fn is_copy_paused(&self, key: TopicIdPartition) -> bool {
        self.find(key).is_some_and(|it| it.throttle().copy_pause.is_paused())
    }

    /// The number of replicas, from other brokers or directories, whose copies wait for space in a
    /// directory. Does not block.
    pub fn paused_copy_count(&self, directory: &LogDirectory) -> usize {
        let (id, moves) = (directory.id(), self.moves.all());
        let moves = moves.iter().filter(|it| it.target_id() == id && it.progress().is_paused);
        if directory.space().state == SpaceState::Fine {
            return moves.count();
        }
        let followers = self.select(&|it| it.throttle().copy_pause.is_paused());
        moves.count() + followers.iter().filter(|it| it.directory_id() == id).count()
    }

    /// Starts moving a replica to the data directory at this path, without waiting for completion.
    /// An existing move to another directory is cancelled. If the replica is not hosted yet, the
    /// directory is remembered for it: until a restart, if the partition does not exist. Blocks.
    ///
    /// # Errors
    /// REPLICA_NOT_AVAILABLE where the replica is not here yet; else why it cannot be in this
    /// directory.
    pub fn move_replica(
        &self,
        topic: &str,
        index: PartitionIndex,
        path: &str,
    ) -> Result<(), ErrorCode> {
        if !fits_future_name(topic, index) {
            return Err(ErrorCode::INVALID_TOPIC_EXCEPTION);
        }
        let path = std::path::absolute(path).map_err(|_| ErrorCode::LOG_DIR_NOT_FOUND)?;
        let is_meant = |known: &Path| std::path::absolute(known).is_ok_and(|known| known == path);
        let target = self.directories.all().iter().find(|known| is_meant(known.path()));
        let target = target.ok_or(ErrorCode::LOG_DIR_NOT_FOUND)?;
        if target.is_offline() {
            return Err(ErrorCode::KAFKA_STORAGE_ERROR);
        }
        let image = self.image();
        let known = image.topic(topic).filter(|topic| topic.partition(index).is_some());
        let Some(known) = known else {
            let mut early = self.early_requests.lock();
            if early.len() < MAX_EARLY_REQUESTS {
                early.insert(TopicPartition { topic: topic.into(), partition: index }, target.id());
            }
            return Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        };
        let key = TopicIdPartition::new(known.id(), index);
        self.holding_replica((known.name(), key), || self.request_move(key, target))
    }

    /// The directory that was requested for a replica before this broker hosted it.
    pub(super) fn requested_directory(&self, topic: &Text, key: TopicIdPartition) -> Option<Uuid> {
        self.requests.find(key).or_else(|| {
            let name = TopicPartition::new(topic.clone(), key.partition);
            let id = self.early_requests.lock().get(&name).copied()?;
            let is_cordoned = self.image().broker(self.node).is_some_and(|it| it.is_cordoned(id));
            (!is_cordoned && !self.directories.find(id)?.is_offline()).then_some(id)
        })
    }

    /// Forgets the directory that was requested for a replica. Blocks.
    pub(super) fn forget_request(&self, topic: &Text, key: TopicIdPartition) {
        self.early_requests.lock().remove(&TopicPartition::new(topic.clone(), key.partition));
        self.requests.forget(|replica| *replica == key);
    }

    fn request_move(&self, key: TopicIdPartition, target: &LogDirectory) -> Result<(), ErrorCode> {
        let (image, hosted) = (self.image(), self.find(key));
        let is_there = hosted.as_ref().is_some_and(|it| it.directory_id() == target.id());
        let cordoned = image.broker(self.node).and_then(|it| it.cordoned_log_dirs.as_deref());
        if !is_there && cordoned.is_some_and(|cordoned| cordoned.contains(&target.id())) {
            return Err(ErrorCode::INVALID_REPLICA_ASSIGNMENT);
        }
        if self.failed.read().contains(&key) {
            return Err(ErrorCode::KAFKA_STORAGE_ERROR);
        }
        let Some(partition) = hosted else {
            self.requests.keep(key, target.id());
            return Err(ErrorCode::REPLICA_NOT_AVAILABLE);
        };
        let known = self.moves.find(key);
        if known.as_ref().is_some_and(|it| it.target_id() == target.id()) && !is_there {
            return Ok(());
        }
        if let Some(known) = known {
            self.give_up(&known);
        }
        if partition.directory_id() != target.id() {
            self.begin_move(&partition, target.id());
            // Only now, or cancelling the previous move would remove this entry.
            self.move_targets.keep(key, target.id());
        }
        Ok(())
    }

    /// Moves a replica to another directory, unless one of the two is gone.
    pub(super) fn begin_move(&self, partition: &Arc<Partition>, target: Uuid) {
        let find = |id| self.directories.find(id).cloned();
        if let (Some(source), Some(target)) = (find(partition.directory_id()), find(target)) {
            self.moves.add(ReplicaMove::new(Arc::clone(partition), source, target));
        }
    }

    /// Cancels a move and notifies the controller that the replica stays where it is. Blocks.
    pub fn give_up(&self, moving: &Arc<ReplicaMove>) {
        if moving.give_up() {
            self.announce(moving.partition(), moving.partition().directory_id());
        }
        self.moves.remove(moving);
        let key = moving.partition().key();
        // Another move of the replica may have begun since.
        self.move_targets.forget(|replica| *replica == key && self.moves.find(key).is_none());
    }

    /// Notifies the controller that a replica is in a directory, or is about to be.
    pub fn announce(&self, partition: &Partition, directory: Uuid) {
        partition.location().announce_directory(directory);
        if !self.is_named(partition, directory) {
            let (topic_id, partition) = (partition.topic_id(), partition.index());
            self.shared.report_directory(DirectoryAssignment { directory, topic_id, partition });
        }
    }

    /// Whether the metadata has a replica in this directory, or names no directories yet.
    pub fn is_named(&self, partition: &Partition, directory: Uuid) -> bool {
        let image = self.image();
        let topic = image.topic_by_id(partition.topic_id());
        let known = topic.and_then(|topic| topic.partition(partition.index()));
        let named = known.and_then(|known| known.directory_of(self.node));
        named == Some(directory) || image.metadata_version() < DIRECTORIES
    }
}
