//! The logs of deleted topics and of replicas that have moved away, until they are deleted.
//!
//! Deleting a log may wait for the disk, and metadata changes must not. So a removed partition only
//! leaves service at once, and a background task deletes its log. Until then the log keeps its
//! name, and a replica that needs that name deletes it first.
//!
//! The file `removed-logs` in each data directory lists its waiting logs as lines of
//! `topicId partition`. Without it, a start needs the metadata log to tell them from stray logs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milena_protocol::codec::Text;
use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_protocol::partition::TopicIdPartition;
use milena_runtime::jobs::Failure;
use milena_storage::state_files::REMOVED_LOGS;
use milena_storage::{LogDirectory, StorageError};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::data_directories::DataDirectories;
use crate::replicas::partition::Partition;

/// The topic and the index, which name a log's directory.
type LogName = (Text, PartitionIndex);

#[derive(Clone)]
struct RemovedLog {
    topic_id: Uuid,
    /// `None` if the log is not open. Holding it also keeps other threads from closing its files.
    partition: Option<Arc<Partition>>,
    /// Whether it becomes a stray log instead, because it may have the only copy of records.
    is_kept: bool,
}

impl RemovedLog {
    fn is_in(&self, directory: &LogDirectory, name: &LogName) -> bool {
        match &self.partition {
            Some(partition) => partition.directory_id() == directory.id(),
            None => {
                let is_of_other_topic = directory.ignores_case()
                    && directory.topic_id_of(&name.0, name.1).is_some_and(|id| id != self.topic_id);
                directory.has_log(&name.0, name.1) && !is_of_other_topic
            }
        }
    }
}

#[derive(Default)]
struct WaitingLogs {
    by_name: BTreeMap<LogName, RemovedLog>,
    /// Those that are skipped until the next retry, for lack of space, descriptors or memory.
    failed: BTreeMap<LogName, StorageError>,
    /// Whether the file lacks some of them, or remains although none is left.
    is_file_outdated: bool,
}

/// The logs of a data directory that wait to be deleted.
pub(crate) struct RemovedLogs {
    directory: Arc<LogDirectory>,
    /// Never held during IO. A log stays here until its name is free.
    waiting: Mutex<WaitingLogs>,
    deleting: Mutex<()>,
    writing: Mutex<()>,
    added: Notify,
}

impl RemovedLogs {
    pub(crate) fn new(directory: Arc<LogDirectory>) -> Self {
        let (waiting, deleting, writing, added) = Default::default();
        Self { directory, waiting, deleting, writing, added }
    }

    pub(crate) fn contains(&self, name: &LogName) -> bool {
        self.waiting.lock().by_name.contains_key(name)
    }

    /// Queues the log of a retired partition. With `is_kept`, it is quarantined, not deleted.
    pub(crate) fn add(&self, partition: Arc<Partition>, is_kept: bool) {
        let (name, topic_id) =
            ((partition.topic().clone(), partition.index()), partition.topic_id());
        self.insert(name, RemovedLog { topic_id, partition: Some(partition), is_kept });
    }

    /// Queues the log of a partition that is not open, in whichever directories have it.
    pub(crate) fn add_unopened(&self, topic: &Text, key: TopicIdPartition) {
        let log = RemovedLog { topic_id: key.topic_id, partition: None, is_kept: false };
        self.insert((topic.clone(), key.partition), log);
    }

    fn insert(&self, name: LogName, log: RemovedLog) {
        let mut waiting = self.waiting.lock();
        // If an older log still has the name, this one was never created.
        waiting.by_name.entry(name).or_insert(log);
        waiting.is_file_outdated = true;
        drop(waiting);
        self.added.notify_one();
    }

    /// Waits until there is work for [`Self::delete_next`].
    pub(crate) async fn added(&self) {
        self.added.notified().await;
    }

    /// Deletes up to `count` logs, and returns whether more may be waiting. Blocks.
    pub(crate) fn delete_next(&self, directories: &DataDirectories, count: usize) -> bool {
        let mut pacer = self.directory.pacer();
        for _ in 0..count {
            self.write_file();
            let Some(name) = self.next_name() else { return false };
            self.delete_with(directories, &name, &|directory, is_kept| {
                let removed = match is_kept {
                    true => directory.quarantine_log(&name.0, name.1),
                    false => directory.delete_log(&name.0, name.1),
                };
                match removed {
                    Err(error) if error.is_transient() => Err(error),
                    // An offline directory has its own finding.
                    _ => Ok(()),
                }
            });
            pacer.pause();
        }
        true
    }

    fn next_name(&self) -> Option<LogName> {
        let waiting = self.waiting.lock();
        waiting.by_name.keys().find(|name| !waiting.failed.contains_key(*name)).cloned()
    }

    /// Returns why logs were skipped, and lets [`Self::delete_next`] try them again.
    pub(crate) fn take_failures(&self) -> Vec<Failure> {
        let failed = std::mem::take(&mut self.waiting.lock().failed);
        failed.iter().map(|(name, error)| Failure::of_partition(&name.0, name.1, error)).collect()
    }

    /// Deletes the waiting log of this name, if there is one. Blocks only then. A failure is not
    /// retried, because that would delete the log that takes the name.
    pub(crate) fn delete(&self, directories: &DataDirectories, name: &LogName) {
        self.delete_with(directories, name, &|directory, is_kept| {
            if is_kept {
                directories.quarantine_log(directory, &name.0, name.1);
            } else {
                directories.delete_log(directory.id(), &name.0, name.1);
            }
            Ok(())
        });
    }

    /// Calls `delete` for the directories of a waiting log. After an error, the log keeps waiting.
    fn delete_with(
        &self,
        directories: &DataDirectories,
        name: &LogName,
        delete: &dyn Fn(&LogDirectory, bool) -> Result<(), StorageError>,
    ) {
        let find = || self.waiting.lock().by_name.get(name).cloned();
        if find().is_none() {
            return;
        }
        let deleting = self.deleting.lock();
        // Another thread may have deleted it, and a new log may have the name by now.
        let Some(log) = find() else { return };
        for directory in directories.all().iter().filter(|it| log.is_in(it, name)) {
            if let Err(error) = delete(directory, log.is_kept) {
                self.waiting.lock().failed.insert(name.clone(), error);
                return;
            }
        }
        let mut waiting = self.waiting.lock();
        waiting.by_name.remove(name);
        if waiting.by_name.is_empty() {
            waiting.is_file_outdated = true;
            self.added.notify_one();
        }
        // Closing the log's files needs neither lock.
        drop((waiting, deleting));
    }

    /// Lists the waiting logs for the next start, unless that is done. Blocks, but does not sync.
    pub(crate) fn write_file(&self) {
        let _writing = self.writing.lock();
        let mut waiting = self.waiting.lock();
        if !std::mem::take(&mut waiting.is_file_outdated) {
            return;
        }
        let line = |(name, log): (&LogName, &RemovedLog)| format!("{} {}\n", log.topic_id, name.1);
        let text: String =
            waiting.by_name.iter().filter(|(_, log)| !log.is_kept).map(line).collect();
        drop(waiting);
        let (disk, path) = (&**self.directory.disk(), REMOVED_LOGS.path(self.directory.path()));
        let written = match text.is_empty() {
            true => disk.remove_if_present(&path),
            false => REMOVED_LOGS.replace(disk, self.directory.path(), &text),
        };
        if let Err(error) = written {
            debug!(%error, "cannot list the removed logs; a restart may set them aside");
        }
    }

    /// Deletes the logs that the previous process had listed, except those of replicas that have
    /// returned. Call it before any log is opened. Blocks.
    pub(crate) fn delete_leftovers(
        &self,
        directories: &DataDirectories,
        is_hosted: impl Fn(TopicIdPartition) -> bool,
    ) {
        let listed = REMOVED_LOGS.read(&**self.directory.disk(), self.directory.path(), parse);
        // A damaged file is no evidence for a deletion.
        let Some(listed) = listed.unwrap_or(Some(BTreeSet::new())) else { return };
        // A log that was not open is listed in one directory, and may be in any.
        for directory in directories.all() {
            for log in directory.partitions() {
                let key = log.topic_id.map(|id| TopicIdPartition::new(id, log.partition));
                if key.is_some_and(|key| listed.contains(&key) && !is_hosted(key)) {
                    directories.delete_log(directory.id(), &log.topic, log.partition);
                }
            }
        }
        self.waiting.lock().is_file_outdated = true;
        self.write_file();
    }
}

/// Reads the text of the file; `None` if a line is malformed.
pub fn parse(text: &str) -> Option<BTreeSet<TopicIdPartition>> {
    let mut listed = BTreeSet::new();
    for line in text.lines() {
        let (topic_id, index) = line.split_once(' ')?;
        let index = PartitionIndex(index.parse().ok()?);
        listed.insert(TopicIdPartition::new(Uuid::parse(topic_id)?, index));
    }
    Some(listed)
}
