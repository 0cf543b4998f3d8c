//! Opens, closes, deletes and quarantines the logs of a data directory.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use milena_protocol::ids::{Offset, PartitionIndex, Uuid};
use milena_protocol::partition::{TopicIdPartition, TopicPartition};

use super::identity::random;
use super::maintenance::remove_log;
use super::names::is_valid_name;
use super::topic_id::read_topic_id;
use super::{FoundPartition, LogDirectory};
use crate::config::LogConfig;
use crate::disk::OpenMode;
use crate::disk::paths::broken_link;
use crate::disk::state_file::is_same_id;
use crate::environment::checkpoint_store::TailMark;
use crate::error::{OpenLogError, StorageError};
use crate::health;
use crate::log::evidence::ReachedOffset;
use crate::log::state::PARTITION_METADATA;
use crate::log::writer::Log;
use crate::marks::StoredMarks;
use crate::producer_budget::ProducerBudget;
use crate::recovery::{self, RecoveryRules, RecoveryTarget, SafeRecoveryRules};
use crate::space::Purpose;

impl LogDirectory {
    /// Fails if the files of another log would use a share of the reserve that is not theirs.
    pub(super) fn admit_new_log(&self, topic: &str, topic_id: Uuid) -> Result<(), StorageError> {
        let environment = &self.registry.environment;
        let is_admitted = environment.space.admits_new_log(Purpose::of_log(topic, topic_id));
        let is_admitted = environment.check_io("query the free space", is_admitted)?;
        is_admitted.then_some(()).ok_or(StorageError::Full)
    }

    /// The number of logs in it, open or not.
    pub fn log_count(&self) -> usize {
        self.known.lock().len()
    }

    /// Lists the logs in the directory.
    pub fn partitions(&self) -> Vec<FoundPartition> {
        let mut known = self.known.lock();
        for (TopicPartition { topic, partition }, topic_id) in known.iter_mut() {
            if topic_id.is_none() {
                *topic_id = read_topic_id(&self.log_path(topic, *partition)).ok().flatten();
            }
        }
        known
            .iter()
            .map(|(key, topic_id)| FoundPartition {
                topic: key.topic.to_string(),
                partition: key.partition,
                topic_id: *topic_id,
            })
            .collect()
    }

    /// Lists the logs that exist but are not open.
    pub fn unopened(&self) -> Vec<(String, PartitionIndex)> {
        let known = self.known.lock();
        let unopened = known.keys().filter(|key| self.registry.find(key).is_none());
        unopened.map(|key| (key.topic.to_string(), key.partition)).collect()
    }

    /// Names of unknown directories. They are never touched.
    pub fn quarantined(&self) -> &[String] {
        &self.quarantined
    }

    pub(crate) fn log_path(&self, topic: &str, partition: PartitionIndex) -> PathBuf {
        self.registry.environment.root.join(format!("{topic}-{partition}"))
    }

    /// Opens a log, creating it if necessary, and recovers what the previous process left. Logs may
    /// be opened on several threads at once.
    ///
    /// A new log's files are not synced, because an empty log can be recreated from the metadata
    /// log.
    pub fn open_log(
        &self,
        topic: &str,
        topic_id: Uuid,
        partition: PartitionIndex,
        config: LogConfig,
    ) -> Result<Log, OpenLogError> {
        self.open_log_with_rules::<SafeRecoveryRules>(topic, topic_id, partition, config)
    }

    /// As [`Self::open_log`] under other rules, for tests.
    pub fn open_log_with_rules<R: RecoveryRules>(
        &self,
        topic: &str,
        topic_id: Uuid,
        partition: PartitionIndex,
        config: LogConfig,
    ) -> Result<Log, OpenLogError> {
        let environment = &self.registry.environment;
        environment.health.ensure_online()?;
        if !is_valid_name(topic) || partition.0 < 0 {
            return Err(OpenLogError::InvalidName);
        }
        self.prepare_appends(topic_id)?;
        let topic: Arc<str> = Arc::from(topic);
        let key = TopicPartition::new(&*topic, partition);
        if self.registry.find(&key).is_some_and(|state| !state.is_deleted()) {
            return Err(OpenLogError::AlreadyOpen);
        }
        let directory: Arc<Path> = Arc::from(self.log_path(&topic, partition));
        let (name, id) = (key.clone(), TopicIdPartition::new(topic_id, partition));
        let mut is_new = !self.known.lock().contains_key(&name);
        let mut is_link = self.links.contains(&name);
        if is_new {
            self.admit_new_log(&topic, topic_id)?;
            self.forget_checkpoints(&topic, partition)?;
            environment.marks.release(id);
            if !self.create_log_directory(&topic, partition)? {
                // It appeared after the listing, or was created by an attempt that ran out of
                // space.
                (is_new, is_link) = (false, directory.is_symlink());
                self.known.lock().insert(name, None);
            }
        }
        if is_link && let Some(error) = broken_link(&directory) {
            return Err(OpenLogError::Io { path: directory.to_path_buf(), error });
        }
        let checkpoints = environment.checkpoints.marks(&topic, partition);
        let marks = environment.marks.marks(id);
        let mut repairs = Vec::new();
        if is_new {
            self.write_topic_id(&directory, topic_id)?;
        } else {
            repairs.extend(self.check_topic_id(&directory, topic_id, checkpoints.tail, marks)?);
        }
        repairs.extend(self.deliver_waiting_records(&key, topic_id)?);
        let target = RecoveryTarget {
            topic: Arc::clone(&topic),
            topic_id,
            partition,
            directory,
            config,
            checkpoints,
            marks,
            is_new,
            is_copy: false,
            is_link,
            repairs,
        };
        let mut log = recovery::recover::<R>(environment, target)?;
        let before_reboot = self.marks_before_reboot.lock().remove(&id).filter(|_| !is_new);
        log.before_reboot = before_reboot.map(|mark| mark.committed..mark.end);
        log.rejected_files = self.files_rejected_by(log.path());
        self.known.lock().insert(TopicPartition::new(&*topic, partition), Some(topic_id));
        self.registry.add(&log.state);
        Ok(log)
    }

    /// Counts the producers of the logs that are opened from now on. Only the first call counts.
    pub fn set_producer_budget(&self, budget: Arc<dyn ProducerBudget>) {
        self.registry.environment.producer_budget.get_or_init(|| budget);
    }

    /// Takes over the marks of a log that an operator has moved here from `other`. Call it before
    /// the log is opened.
    pub fn take_marks_from(&self, other: &Self, topic: &str, log: TopicIdPartition) {
        let (own, theirs) = (&self.registry.environment, &other.registry.environment);
        let has_moved = !other.has_log(topic, log.partition)
            && other.future_path(topic, log.partition).is_none()
            && own.marks.marks(log).highest().is_none();
        // Its files may have been copied without a sync, so the mark is no longer a durable one.
        if let Some(mark) = theirs.marks.marks(log).highest().filter(|_| has_moved)
            && let Ok(Some(slot)) = own.marks.slot(&*own.disk, log)
        {
            slot.store_written(&mark);
            if let Some(acks) = theirs.marks.leader_acks(log) {
                // Like the log's own mark, it is dropped if the disk has no room for it.
                let _ = own.marks.store_leader_acks(&*own.disk, log, acks);
            }
            theirs.marks.release(log);
        }
    }

    /// Ensures that a new log does not inherit the offsets of an older log with the same name.
    pub(super) fn forget_checkpoints(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<(), StorageError> {
        let environment = &self.registry.environment;
        let checkpoints = &environment.checkpoints;
        checkpoints.remove(topic, partition);
        environment.with_reserve(|| {
            let purged = checkpoints.purge_stale_entries(&*environment.disk, topic, partition);
            environment.check_io("write checkpoints", purged)
        })
    }

    /// Returns a description if `partition.metadata` was damaged and is restored.
    fn check_topic_id(
        &self,
        directory: &Path,
        expected: Uuid,
        mark: Option<TailMark>,
        stored: StoredMarks,
    ) -> Result<Option<String>, OpenLogError> {
        let found = read_topic_id(directory).map_err(|error| {
            let path = directory.join(PARTITION_METADATA);
            let passing = health::transient_error("read partition metadata", &error);
            passing.map_or(OpenLogError::Io { path, error }, OpenLogError::Storage)
        })?;
        if found == Some(expected) {
            return Ok(None);
        }
        // The marks show that the topic had records here, and no other topic has so similar an id.
        let had_records = stored.highest().is_some_and(|mark| mark.end > Offset::ZERO);
        let is_garbled = |id: Uuid| is_same_id(&id.0, &expected.0);
        let is_ours = match ReachedOffset::topic_id(&**self.disk(), directory) {
            Some(repeated) => repeated == expected,
            None => had_records && found.is_none_or(is_garbled),
        };
        if is_ours {
            self.write_topic_id(directory, expected)?;
            let path = directory.join(PARTITION_METADATA);
            return Ok(Some(format!(
                "{} was missing the topic id, which has been restored",
                path.display()
            )));
        }
        if let Some(found) = found {
            return Err(OpenLogError::TopicIdMismatch { found, expected });
        }
        // The process was killed while it created the log, the power failed before its first sync,
        // or the file was lost. Every log has the file, Kafka's too. So records without it may
        // belong to an older topic of that name, unless the topic's id is known in another way.
        let is_notified =
            expected.is_reserved() || mark.is_some_and(|mark| mark.topic_id == expected);
        let holds_records = recovery::holds_records(&*self.registry.environment.disk, directory);
        let holds_records = holds_records.map_err(|error| {
            let (path, passing) = (directory.into(), health::transient_error("list a log", &error));
            passing.map_or(OpenLogError::Io { path, error }, OpenLogError::Storage)
        })?;
        if holds_records && !is_notified {
            return Err(OpenLogError::TopicIdMissing { expected });
        }
        self.write_topic_id(directory, expected)?;
        Ok(None)
    }

    pub(super) fn write_topic_id(
        &self,
        directory: &Path,
        topic_id: Uuid,
    ) -> Result<(), StorageError> {
        let disk = &*self.registry.environment.disk;
        let text = format!("version: 0\ntopic_id: {topic_id}\n");
        let written = disk
            .open(&directory.join(PARTITION_METADATA), OpenMode::Replace)
            .and_then(|file| disk.write_at(&file, text.as_bytes(), 0));
        self.registry.environment.check_io("write partition metadata", written)
    }

    /// Closes a log that is offline on its own, so that it can be opened again. Its files stay, and
    /// everyone who still has the log gets [`StorageError::Deleted`]. Blocks.
    pub fn close_failed_log(&self, topic: &str, partition: PartitionIndex) {
        let key = TopicPartition::new(topic, partition);
        if let Some(state) = self.registry.find(&key).filter(|state| state.has_failed()) {
            self.registry.remove(&key);
            state.with_segments_locked(|| state.set_deleted());
        }
    }

    /// Deletes a log because a committed record deleted its topic. Its directory is renamed
    /// immediately and unlinked after `file.delete.delay.ms`; readers keep the data they hold.
    pub fn delete_log(&self, topic: &str, partition: PartitionIndex) -> Result<(), StorageError> {
        if let Some((path, delay)) = self.rename_log_directory(topic, partition, "delete", None)? {
            self.registry.unlink_directory(path, delay);
        }
        Ok(())
    }

    /// Like [`Self::delete_log`], for a log that has moved to another directory. It is unlinked
    /// without delay, because freeing its space was the purpose of the move.
    pub(crate) fn delete_moved_log(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<(), StorageError> {
        if let Some((path, _)) = self.rename_log_directory(topic, partition, "delete", None)? {
            self.registry.unlink_directory(path, Duration::ZERO);
        }
        Ok(())
    }

    /// Quarantines a log that no committed record refers to. It is renamed, never deleted.
    pub fn quarantine_log(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<(), StorageError> {
        self.rename_log_directory(topic, partition, "stray", None).map(|_| ())
    }

    /// Removes the log's checkpoints too, unless they may belong to the topic `expected_id`.
    pub(super) fn rename_log_directory(
        &self,
        topic: &str,
        partition: PartitionIndex,
        suffix: &str,
        expected_id: Option<Uuid>,
    ) -> Result<Option<(PathBuf, Duration)>, StorageError> {
        let environment = &self.registry.environment;
        environment.health.ensure_online()?;
        environment.settle(&TopicPartition::new(topic, partition))?;
        if self.known.lock().remove(&TopicPartition::new(topic, partition)).is_none() {
            return Ok(None);
        }
        let state = self.registry.remove(&TopicPartition::new(topic, partition));
        let delay = state.as_ref().map_or(0, |state| {
            state.set_deleted();
            state.config.load().file_delete_delay_ms
        });
        let unique = random();
        let ending = format!("-{partition}.{unique:032x}-{suffix}");
        // File names are limited to 255 bytes, which a long topic name would exceed.
        let kept = topic.get(..topic.len().min(255 - ending.len())).unwrap_or(topic);
        let path = environment.root.join(format!("{kept}{ending}"));
        let found_id = read_topic_id(&self.log_path(topic, partition));
        let has_no_id = matches!(found_id, Ok(None));
        let topic_id = state.as_ref().map(|state| state.topic_id).or(found_id.ok().flatten());
        // A thread working on the log must not find its files gone, or replaced by another log's.
        let rename = || {
            if let Some(topic_id) = topic_id.filter(|id| Some(*id) != expected_id) {
                environment.marks.release(TopicIdPartition::new(topic_id, partition));
            }
            let log = self.log_path(topic, partition);
            let disk = &*environment.disk;
            let rename = || environment.check_io("rename a log", disk.rename(&log, &path));
            match environment.with_reserve(rename) {
                // The new name needs space, and unlinking does not.
                Err(StorageError::Full) if suffix == "delete" => {
                    environment.check_io("delete a log", remove_log(disk, &log))
                }
                renamed => renamed,
            }
        };
        let renamed = state.as_ref().map_or_else(rename, |it| it.with_segments_locked(rename));
        state.inspect(|state| state.release_deleted());
        if renamed.as_ref().is_err_and(StorageError::is_transient) {
            // The log is still there, and a later call finds it.
            self.known.lock().insert(TopicPartition::new(topic, partition), None);
        }
        renamed?;
        let tail = environment.checkpoints.marks(topic, partition).tail;
        let may_be_expected = tail.map_or(has_no_id, |mark| Some(mark.topic_id) == expected_id);
        if expected_id.is_none() || !may_be_expected {
            environment.checkpoints.remove(topic, partition);
        }
        Ok(Some((path, Duration::from_millis(delay))))
    }
}
