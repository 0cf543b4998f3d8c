//! Future logs: copies of logs that are moving to this directory from another one.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_protocol::partition::{TopicIdPartition, TopicPartition};

use super::LogDirectory;
use super::identity::random;
use super::names::{FUTURE_SUFFIX, is_valid_name};
use super::topic_id::read_topic_id;
use crate::config::LogConfig;
use crate::directory::move_progress::{self, MoveMark};
use crate::disk::checkpoint::DurabilityLevel;
use crate::environment::checkpoint_store::{CheckpointFile, LogCheckpoints};
use crate::error::{OpenLogError, StorageError};
use crate::log::state::LogState;
use crate::log::writer::Log;
use crate::marks::StoredMarks;
use crate::recovery::{self, RecoveryTarget, SafeRecoveryRules};

/// The length of a future log's name after the topic and partition, in bytes.
const SUFFIX_BYTES: usize = 1 + 32 + FUTURE_SUFFIX.len();
/// The maximum file name length, in bytes.
const MAX_NAME_BYTES: usize = 255;

/// Returns whether the name of a future log fits the file name limit, which long topic names
/// exceed.
pub fn fits_future_name(topic: &str, partition: PartitionIndex) -> bool {
    topic.len() + 1 + partition.to_string().len() + SUFFIX_BYTES <= MAX_NAME_BYTES
}

impl LogDirectory {
    /// Returns whether the directory has the log, or a future log already renamed to it.
    pub fn has_log(&self, topic: &str, partition: PartitionIndex) -> bool {
        self.known.lock().contains_key(&TopicPartition::new(topic, partition))
    }

    /// Returns whether the directory has a future log of this topic that has not been promoted yet.
    pub fn has_future_log(&self, topic: &str, topic_id: Uuid, partition: PartitionIndex) -> bool {
        self.future_path(topic, partition)
            .is_some_and(|path| read_topic_id(&path).ok().flatten() == Some(topic_id))
    }

    pub fn future_logs(&self) -> Vec<(String, PartitionIndex)> {
        self.futures.lock().keys().map(|key| (key.topic.to_string(), key.partition)).collect()
    }

    pub fn move_mark(&self, topic: &str, partition: PartitionIndex) -> Option<MoveMark> {
        move_progress::read_mark(&**self.disk(), &self.log_path(topic, partition))
    }

    /// Clears a log's move marks, once its source is permanently gone from the other directory.
    pub fn forget_move(&self, topic: &str, partition: PartitionIndex) -> Result<(), StorageError> {
        let environment = &self.registry.environment;
        let path = self.log_path(topic, partition);
        environment
            .check_io("finish a move", move_progress::remove_marks(&*environment.disk, &path))
    }

    /// Syncs the directory, so that the names of its logs are durable.
    pub fn sync_names(&self) -> Result<(), StorageError> {
        let environment = &self.registry.environment;
        environment.sync_directory(&environment.root)
    }

    /// Renames a copy that already has the log's name back to a future log.
    pub fn set_copy_apart(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<(), StorageError> {
        let environment = &self.registry.environment;
        let path = self.new_future_path(topic, partition);
        let renamed = environment.disk.rename(&self.log_path(topic, partition), &path);
        environment.check_io("rename a copy", renamed)?;
        let key = TopicPartition::new(topic, partition);
        self.known.lock().remove(&key);
        self.futures.lock().insert(key, path);
        Ok(())
    }

    /// Promotes a future log whose source is lost. It may lack the newest records.
    pub fn promote_orphan(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<(), OpenLogError> {
        if self.conflicting_topic(topic, partition).is_some() {
            return Err(self.case_conflict(topic, partition));
        }
        let key = TopicPartition::new(topic, partition);
        let Some(path) = self.futures.lock().remove(&key) else { return Ok(()) };
        let environment = &self.registry.environment;
        let disk = &*environment.disk;
        let log = self.log_path(topic, partition);
        let renamed =
            disk.rename(&path, &log).and_then(|()| move_progress::remove_marks(disk, &log));
        environment.check_io("rename a copy", renamed)?;
        self.known.lock().insert(key, None);
        Ok(())
    }

    pub fn remove_future_log(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<(), StorageError> {
        let environment = &self.registry.environment;
        let Some(path) = self.futures.lock().remove(&TopicPartition::new(topic, partition)) else {
            return Ok(());
        };
        if let Ok(Some(topic_id)) = read_topic_id(&path) {
            environment.marks.release(TopicIdPartition::new(topic_id, partition));
        }
        let removed = path.to_string_lossy();
        let removed = removed.strip_suffix(FUTURE_SUFFIX).unwrap_or(&removed);
        let removed = PathBuf::from(format!("{removed}-delete"));
        environment.check_io("remove a copy", environment.disk.rename(&path, &removed))?;
        environment.checkpoints.remove(topic, partition);
        self.registry.unlink_directory(removed, Duration::ZERO);
        Ok(())
    }

    pub(crate) fn future_path(&self, topic: &str, partition: PartitionIndex) -> Option<PathBuf> {
        self.futures.lock().get(&TopicPartition::new(topic, partition)).cloned()
    }

    fn new_future_path(&self, topic: &str, partition: PartitionIndex) -> PathBuf {
        let environment = &self.registry.environment;
        let unique = random();
        let name = format!("{topic}-{partition}.{unique:032x}{FUTURE_SUFFIX}");
        environment.root.join(name)
    }

    pub(crate) fn create_future_log(
        &self,
        topic: &str,
        topic_id: Uuid,
        partition: PartitionIndex,
    ) -> Result<PathBuf, StorageError> {
        let environment = &self.registry.environment;
        environment.health.ensure_online()?;
        environment.health.ensure_running()?;
        debug_assert!(is_valid_name(topic), "{topic} already has a log");
        self.forget_checkpoints(topic, partition)?;
        let path = self.new_future_path(topic, partition);
        environment.check_io("create a copy", environment.disk.create_directory(&path))?;
        self.write_topic_id(&path, topic_id)?;
        self.futures.lock().insert(TopicPartition::new(topic, partition), path.clone());
        Ok(path)
    }

    /// Opens a future log, which only its own writer sees.
    pub(crate) fn open_future_log(
        &self,
        like: &LogState,
        directory: &Path,
        marks: LogCheckpoints,
        config: LogConfig,
    ) -> Result<Log, OpenLogError> {
        let environment = &self.registry.environment;
        self.prepare_appends(like.topic_id)?;
        let (topic, partition) = (Arc::clone(&like.topic), like.partition);
        environment.checkpoints.update(&topic, partition, |known| *known = marks);
        // Whole segments are copied into it while it is closed.
        environment.marks.release(like.id());
        let target = RecoveryTarget {
            topic,
            topic_id: like.topic_id,
            partition,
            directory: Arc::from(directory),
            config,
            checkpoints: marks,
            marks: StoredMarks::default(),
            is_new: false,
            is_copy: true,
            is_link: false,
            repairs: Vec::new(),
        };
        let log = recovery::recover::<SafeRecoveryRules>(environment, target)?;
        self.registry.add(&log.state);
        Ok(log)
    }

    /// Unregisters a future log from the directory's background threads.
    pub(crate) fn close_future_log(&self, log: Log) {
        let state = log.state;
        self.registry.remove(&TopicPartition::new(&*state.topic, state.partition));
        state.set_deleted();
        state.with_segments_locked(|| ());
    }

    /// Renames a closed future log to the name of the log that it will replace.
    pub(crate) fn give_log_name(&self, like: &LogState) -> Result<PathBuf, StorageError> {
        let environment = &self.registry.environment;
        let (disk, root) = (&*environment.disk, &environment.root);
        let to = self.log_path(&like.topic, like.partition);
        let key = TopicPartition::new(&*like.topic, like.partition);
        let Some(from) = self.futures.lock().get(&key).cloned() else { return Ok(to) };
        if from != to {
            let renamed = disk.rename(&from, &to).and_then(|()| disk.sync_directory(root));
            environment.check_io("rename a copy", renamed)?;
            self.futures.lock().insert(key, to.clone());
        }
        Ok(to)
    }

    /// Registers a future log as the current log.
    pub(crate) fn adopt(&self, state: &LogState) {
        let key = TopicPartition::new(&*state.topic, state.partition);
        self.futures.lock().remove(&key);
        self.known.lock().insert(key, Some(state.topic_id));
    }

    /// Makes the checkpoints of a future log durable.
    pub(crate) fn persist_checkpoints(&self) -> Result<(), StorageError> {
        let files = [
            CheckpointFile::RecoveryPoint,
            CheckpointFile::LogStart,
            CheckpointFile::HighWatermark,
            CheckpointFile::FirstDirty,
        ];
        files
            .into_iter()
            .try_for_each(|file| self.registry.write_checkpoint(file, DurabilityLevel::PowerLoss))
    }
}
