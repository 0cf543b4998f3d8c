//! One data directory: the cluster and node that it belongs to, its logs, and whether it lost
//! records.
//!
//! | name | what |
//! |---|---|
//! | `.lock` | held with `flock` while the process lives |
//! | `meta.properties` | `version=1`, `cluster.id`, `node.id`, `directory.id` |
//! | `reserve` | space to fall back on: see `reserve.rs` |
//! | `loss-witness` | kernel boot id, mount id, directory id, broker epoch: see [`LossWitness`] |
//! | `<topic>-<partition>` | a log |
//! | `<topic>-<partition>.<hex>-delete` | a deleted log, to be unlinked |
//! | `<topic>-<partition>.<hex>-stray` | a log put aside because its topic is unknown |
//! | `<topic>-<partition>.<hex>-future` | a copy of a log that moves here: see `relocation` |
//!
//! and the files of the ledger (`ledger.rs`). Whatever else is there is left alone and listed by
//! [`LogDirectory::quarantined`].

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use milena_protocol::ids::{BrokerEpoch, NodeId, PartitionIndex, Uuid};
use parking_lot::Mutex;
use rustix::fs::FlockOperation;
use rustix::rand::GetRandomFlags;

use crate::checkpoint::{self, DurabilityLevel};
use crate::config::LogConfig;
use crate::disk::paths::broken_link;
use crate::disk::{Disk, DiskSpace, OpenMode, create_data_directory};
use crate::environment::DirectoryEnvironment;
use crate::error::{OpenDirectoryError, OpenLogError, StorageError};
use crate::evidence::ReachedOffset;
use crate::failure::StorageFailure;
use crate::health;
use crate::ledger::{CheckpointFile, CheckpointStore, KernelIdentity, TailMark};
use crate::log::Log;
use crate::loss_witness::{LossWitness, kernel_of};
use crate::recovery::{self, RecoveryTarget};
use crate::registry::LogRegistry;
use crate::reserve::EmergencyReserve;
use crate::state::PARTITION_METADATA;

pub mod future_logs;
pub mod losses;

/// The end of the name of a copy, which Kafka gives it too.
const FUTURE_SUFFIX: &str = "-future";
const META: &str = "meta.properties";
const WITNESS: &str = "loss-witness";
/// Kafka writes this file when it stops in order. If it is there, Kafka starts without a recovery.
const KAFKA_CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";

/// How a data directory is opened.
#[derive(Clone, Debug)]
pub struct DirectoryOptions {
    /// The cluster it must belong to; a new directory is marked with it.
    pub cluster_id: Option<String>,
    /// The node it must belong to; a new directory is marked with it.
    pub node_id: NodeId,
    /// Descriptors that logs may hold open together.
    pub descriptor_budget: usize,
    /// Whether the directory runs its own threads. Without them the caller does their work with
    /// [`LogDirectory::maintain`], which tests want.
    pub runs_threads: bool,
}

impl DirectoryOptions {
    /// Kafka-like defaults for a node.
    #[must_use]
    pub fn new(node_id: NodeId) -> Self {
        Self { cluster_id: None, node_id, descriptor_budget: 1024, runs_threads: true }
    }
}

/// One log that was found in a directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FoundPartition {
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: PartitionIndex,
    /// The topic's id, if the directory says.
    pub topic_id: Option<Uuid>,
}

/// How a directory fares.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectoryUsage {
    /// Space of its file system, if it can be asked.
    pub space: Option<DiskSpace>,
    /// Why it is out of service, if it is.
    pub offline_reason: Option<String>,
}

/// One data directory, locked for this process.
#[derive(Debug)]
pub struct LogDirectory {
    registry: Arc<LogRegistry>,
    id: Uuid,
    cluster_id: Option<String>,
    previous: Option<LossWitness>,
    witness: Mutex<LossWitness>,
    is_kernel_known: bool,
    known: Mutex<BTreeMap<(String, PartitionIndex), Option<Uuid>>>,
    /// The directories of copies of logs that move here.
    futures: Mutex<BTreeMap<(String, PartitionIndex), PathBuf>>,
    /// The logs whose directories are symbolic links.
    links: BTreeSet<(String, PartitionIndex)>,
    quarantined: Vec<String>,
    threads: Vec<JoinHandle<()>>,
    /// The last field: it is given back when everything else is over.
    lock: Arc<File>,
}

impl LogDirectory {
    /// Opens a data directory, making it if there is none, and locks it.
    ///
    /// # Errors
    /// See [`OpenDirectoryError`].
    pub fn open(
        path: &Path,
        options: DirectoryOptions,
        disk: Arc<dyn Disk>,
    ) -> Result<Self, OpenDirectoryError> {
        let at = |path: &Path| {
            let path = path.to_owned();
            move |error| OpenDirectoryError::Io { path, error }
        };
        create_data_directory(path).map_err(at(path))?;
        let lock = lock(path)?;
        let meta = MetaProperties::open(path, &options, &*disk)?;
        let found_kernel = kernel_of(path);
        let is_kernel_known = found_kernel.is_some();
        // A new one each time, so that the next process does not rely on unsynced pages.
        let unknown =
            || new_uuid().map(|id| KernelIdentity { boot: format!("unknown-{id}"), mount: 0 });
        let kernel = found_kernel.map_or_else(unknown, Ok).map_err(at(path))?;
        let previous = LossWitness::read(&path.join(WITNESS));
        let now = LossWitness {
            boot_id: kernel.boot.clone(),
            mount_id: kernel.mount,
            directory_id: meta.directory_id,
            broker_epoch: BrokerEpoch(-1),
            incarnation_id: None,
        };
        // The witness of another kernel must not count for the next process, even if this process
        // ends before the broker is registered.
        let last = previous.as_ref().filter(|last| last.is_of_same_kernel(&now));
        let witness = last.cloned().unwrap_or(now);
        let space = disk.space(path).map_err(at(path))?;
        // A checkpoint that cannot be read would count as empty: deleted records would return.
        for file in CheckpointFile::ALL.map(|file| path.join(file.name())) {
            match File::open(&file) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(OpenDirectoryError::Io { path: file, error });
                }
                _ => {}
            }
        }
        let ledger = CheckpointStore::load(path.to_owned(), kernel);
        // Before anything is written: the disk may be full.
        let reserve = EmergencyReserve::find(path, space, &*disk);
        let environment = Arc::new(DirectoryEnvironment::new(
            disk,
            path.to_owned(),
            options.descriptor_budget,
            space.map_or(0, |space| space.reserved_bytes()),
            reserve,
            ledger,
            vec![path.join(WITNESS), path.join(CheckpointFile::Tail.name())],
        ));
        let registry = Arc::new(LogRegistry::new(Arc::clone(&environment)));
        let mut directory = Self {
            registry,
            id: meta.directory_id,
            cluster_id: meta.cluster_id,
            previous,
            witness: Mutex::new(witness.clone()),
            is_kernel_known,
            known: Mutex::default(),
            futures: Mutex::default(),
            links: BTreeSet::new(),
            quarantined: Vec::new(),
            threads: Vec::new(),
            lock: Arc::new(lock),
        };
        directory.classify_entries().map_err(at(path))?;
        if directory.previous.as_ref() != Some(&witness) {
            directory.write_witness(&witness).map_err(at(&path.join(WITNESS)))?;
        }
        if options.runs_threads {
            directory.start().map_err(at(path))?;
        }
        Ok(directory)
    }

    /// Sorts the names in the directory into logs, leftovers and the unknown.
    fn classify_entries(&mut self) -> io::Result<()> {
        let environment = &self.registry.environment;
        let (known, futures) = (self.known.get_mut(), self.futures.get_mut());
        let mut deleted = Vec::new();
        for entry in environment.disk.list(&environment.root)? {
            // Also a link that leads nowhere: opening it fails, where a new log would be empty.
            if let Some((topic, partition)) = parse_log_name(&entry.name).filter(|_| entry.is_link)
            {
                known.insert((topic.to_owned(), partition), None);
                self.links.insert((topic.to_owned(), partition));
                continue;
            }
            if !entry.is_directory {
                if entry.name == KAFKA_CLEAN_SHUTDOWN {
                    // It is not true any more: if the directory goes back to Kafka, Kafka must
                    // recover its logs.
                    let path = environment.root.join(&entry.name);
                    environment.disk.remove_file(&path)?;
                    environment.disk.sync_directory(&environment.root)?;
                }
                continue;
            }
            let path = environment.root.join(&entry.name);
            if is_deleted_name(&entry.name) && holds_only_files(&*environment.disk, &path)? {
                let log = entry.name.rsplit_once('.').and_then(|(log, _)| parse_log_name(log));
                deleted.extend(log.map(|(topic, partition)| (topic.to_owned(), partition)));
                self.registry.unlink_directory(path, Duration::ZERO);
            } else if let Some((topic, partition)) = parse_log_name(&entry.name) {
                known.insert((topic.to_owned(), partition), None);
            } else if let Some((topic, partition)) = parse_future_name(&entry.name) {
                futures.insert((topic.to_owned(), partition), path);
            } else {
                self.quarantined.push(entry.name);
            }
        }
        // The process ended before it removed their checkpoints.
        for key in deleted.iter().filter(|key| !known.contains_key(key)) {
            if !futures.contains_key(key) {
                environment.checkpoints.remove(&key.0, key.1);
            }
        }
        // The target of a link is no log of its own, whatever its name is.
        let root = environment.root.canonicalize()?;
        for (topic, partition) in &self.links {
            let target = root.join(format!("{topic}-{partition}")).canonicalize().ok();
            let name = target.as_deref().and_then(|path| path.strip_prefix(&root).ok()?.to_str());
            if let Some((topic, partition)) = name.and_then(parse_log_name) {
                known.remove(&(topic.to_owned(), partition));
            }
        }
        self.quarantined.sort();
        Ok(())
    }

    fn start(&mut self) -> io::Result<()> {
        type MaintenanceLoop = fn(&LogRegistry);
        let works: [(&str, MaintenanceLoop); 3] = [
            ("storage-sync", LogRegistry::run_sync),
            ("storage-save", LogRegistry::run_save),
            ("storage-pages", LogRegistry::run_pages),
        ];
        for (name, work) in works {
            let registry = Arc::clone(&self.registry);
            let builder = std::thread::Builder::new().name(name.to_owned());
            self.threads.push(builder.spawn(move || work(&registry))?);
        }
        Ok(())
    }

    /// The lock on the directory. Once this has no more owners, another process may use it.
    #[must_use]
    pub fn lock(&self) -> Weak<File> {
        Arc::downgrade(&self.lock)
    }

    /// The directory's own id.
    #[must_use]
    pub fn id(&self) -> Uuid {
        self.id
    }

    /// The cluster it belongs to, if it was ever told.
    #[must_use]
    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    /// Where it is.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.registry.environment.root
    }

    pub(crate) fn environment(&self) -> &Arc<DirectoryEnvironment> {
        &self.registry.environment
    }

    /// The disk that it is on.
    #[must_use]
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.registry.environment.disk
    }

    /// What the previous process left, if there was one.
    #[must_use]
    pub fn previous_witness(&self) -> Option<&LossWitness> {
        self.previous.as_ref()
    }

    /// Whether the kernel that held the previous process's unsynced pages is still the same one. A
    /// directory that no process of ours has used before has lost nothing either.
    #[must_use]
    pub fn is_same_kernel(&self) -> bool {
        let witness = self.witness.lock();
        self.previous.as_ref().is_none_or(|previous| previous.is_of_same_kernel(&witness))
    }

    /// The number of logs in it, open or not.
    #[must_use]
    pub fn log_count(&self) -> usize {
        self.known.lock().len()
    }

    /// Whether the system tells which kernel and mount hold the directory. Where it does not, a
    /// restart of the process counts as one of the machine: what was not synced may be lost.
    #[must_use]
    pub fn is_kernel_known(&self) -> bool {
        self.is_kernel_known
    }

    /// Whether everything that the previous process wrote is still there, synced or not. To be
    /// asked when the logs are open; blocks.
    ///
    /// The same kernel and mount are not enough: the kernel may have failed to write a page, which
    /// it tells at the next sync of the file. So the logs that end in unsynced records are synced
    /// first, and a failure takes the directory offline.
    #[must_use]
    pub fn is_lossless_restart(&self) -> bool {
        let is_known = self.previous.is_some() && self.is_same_kernel();
        is_known && self.registry.sync(false).is_ok() && !self.is_offline()
    }

    /// Leaves the broker's epoch for the next process. To be called when the broker is registered
    /// and before any of its partitions has a role under it; a second call changes nothing.
    ///
    /// # Errors
    /// When it cannot be made durable.
    pub fn persist_broker_epoch(&self, broker_epoch: BrokerEpoch) -> Result<(), StorageError> {
        let mut witness = self.witness.lock();
        // A failure took the witness back for good.
        self.registry.environment.health.ensure_online()?;
        if witness.broker_epoch == broker_epoch && witness.incarnation_id.is_none() {
            return Ok(());
        }
        witness.broker_epoch = broker_epoch;
        witness.incarnation_id = None;
        let written = self.write_witness(&witness);
        self.registry.environment.check_io("write the loss witness", written)
    }

    /// The incarnation id that the process before was going to register under, where it did not
    /// live to hear of its epoch and nothing is lost since.
    #[must_use]
    pub fn unconfirmed_incarnation(&self) -> Option<Uuid> {
        self.witness.lock().incarnation_id
    }

    /// Leaves the incarnation id for the next process, until the epoch takes its place. To be
    /// called before the broker registers.
    ///
    /// # Errors
    /// When it cannot be made durable.
    pub fn persist_incarnation(&self, incarnation_id: Uuid) -> Result<(), StorageError> {
        let mut witness = self.witness.lock();
        self.registry.environment.health.ensure_online()?;
        if witness.incarnation_id == Some(incarnation_id) {
            return Ok(());
        }
        witness.incarnation_id = Some(incarnation_id);
        let written = self.write_witness(&witness);
        self.registry.environment.check_io("write the loss witness", written)
    }

    fn write_witness(&self, witness: &LossWitness) -> io::Result<()> {
        let environment = &self.registry.environment;
        let path = environment.root.join(WITNESS);
        checkpoint::replace_atomically(
            &*environment.disk,
            &path,
            witness.render().as_bytes(),
            DurabilityLevel::PowerLoss,
        )
    }

    /// The logs that the directory holds.
    #[must_use]
    pub fn partitions(&self) -> Vec<FoundPartition> {
        let mut known = self.known.lock();
        for ((topic, partition), topic_id) in known.iter_mut() {
            if topic_id.is_none() {
                *topic_id = read_topic_id(&self.log_path(topic, *partition)).ok().flatten();
            }
        }
        known
            .iter()
            .map(|((topic, partition), topic_id)| FoundPartition {
                topic: topic.clone(),
                partition: *partition,
                topic_id: *topic_id,
            })
            .collect()
    }

    /// The logs that are there and not open.
    #[must_use]
    pub fn unopened(&self) -> Vec<(String, PartitionIndex)> {
        let is_open = |(topic, partition): &(String, PartitionIndex)| {
            self.registry.find(&(Arc::from(topic.as_str()), *partition)).is_some()
        };
        self.known.lock().keys().filter(|key| !is_open(key)).cloned().collect()
    }

    /// Names of unknown directories. They are never touched.
    #[must_use]
    pub fn quarantined(&self) -> &[String] {
        &self.quarantined
    }

    pub(crate) fn log_path(&self, topic: &str, partition: PartitionIndex) -> PathBuf {
        self.registry.environment.root.join(format!("{topic}-{partition}"))
    }

    /// Opens a log, making it if there is none; recovers what the last process left. Logs may be
    /// opened on several threads at once.
    ///
    /// A new log's files are not synced: an empty log can be made again, because the metadata
    /// log knows it.
    ///
    /// # Errors
    /// See [`OpenLogError`].
    pub fn open_log(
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
        let topic: Arc<str> = Arc::from(topic);
        let key = (Arc::clone(&topic), partition);
        if self.registry.find(&key).is_some_and(|state| !state.is_deleted()) {
            return Err(OpenLogError::AlreadyOpen);
        }
        let directory: Arc<Path> = Arc::from(self.log_path(&topic, partition));
        let name = (topic.to_string(), partition);
        let mut is_new = !self.known.lock().contains_key(&name);
        let mut is_link = self.links.contains(&name);
        if is_new {
            self.forget_checkpoints(&topic, partition)?;
            match environment.disk.create_directory(&directory) {
                // It was put there since the listing, or made in an attempt that found no space.
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                    (is_new, is_link) = (false, directory.is_symlink());
                    self.known.lock().insert(name, None);
                }
                made => environment.check_io("create a log", made)?,
            }
        }
        if is_link && let Some(error) = broken_link(&directory) {
            return Err(OpenLogError::Io { path: directory.to_path_buf(), error });
        }
        let marks = environment.checkpoints.marks(&topic, partition);
        let mut repairs = Vec::new();
        if is_new {
            self.write_topic_id(&directory, topic_id)?;
        } else {
            repairs.extend(self.check_topic_id(&directory, topic_id, marks.tail)?);
        }
        let target = RecoveryTarget {
            topic: Arc::clone(&topic),
            topic_id,
            partition,
            directory,
            config,
            marks,
            is_new,
            is_link,
            repairs,
        };
        let mut log = Log::new(recovery::recover(environment, target)?);
        log.assess(marks)?;
        self.known.lock().insert((topic.to_string(), partition), Some(topic_id));
        self.registry.add(&log.state);
        Ok(log)
    }

    /// Sees to it that the offsets of an older log of that name are not taken for a new one's.
    fn forget_checkpoints(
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
    ) -> Result<Option<String>, OpenLogError> {
        let found = read_topic_id(directory).map_err(|error| {
            let path = directory.join(PARTITION_METADATA);
            let passing = health::transient_error("read partition metadata", &error);
            passing.map_or(OpenLogError::Io { path, error }, OpenLogError::Storage)
        })?;
        if found == Some(expected) {
            return Ok(None);
        }
        if ReachedOffset::topic_id(directory) == Some(expected) {
            self.write_topic_id(directory, expected)?;
            let path = directory.join(PARTITION_METADATA);
            return Ok(Some(format!("{} had lost the topic id; it is restored", path.display())));
        }
        if let Some(found) = found {
            return Err(OpenLogError::TopicIdMismatch { found, expected });
        }
        // The process was killed while it created the log, or the file was lost. Every log has the
        // file, Kafka's too, and it is durable before any record is. So records without it may
        // belong to an older topic of that name, unless the topic's id is known in another way.
        let is_told = expected.is_reserved() || mark.is_some_and(|mark| mark.topic_id == expected);
        let holds_records = recovery::holds_records(&*self.registry.environment.disk, directory);
        let holds_records = self.registry.environment.check_io("list a log", holds_records)?;
        if holds_records && !is_told {
            return Err(OpenLogError::TopicIdMissing { expected });
        }
        self.write_topic_id(directory, expected)?;
        Ok(None)
    }

    fn write_topic_id(&self, directory: &Path, topic_id: Uuid) -> Result<(), StorageError> {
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
        let key = (Arc::from(topic), partition);
        if let Some(state) = self.registry.find(&key).filter(|state| state.has_failed()) {
            self.registry.remove(&key);
            state.with_segments_locked(|| state.set_deleted());
        }
    }

    /// Deletes a log because a committed record deleted its topic. Its directory is renamed at once
    /// and unlinked after `file.delete.delay.ms`; readers keep what they hold.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn delete_log(&self, topic: &str, partition: PartitionIndex) -> Result<(), StorageError> {
        if let Some((path, delay)) = self.rename_log_directory(topic, partition, "delete", None)? {
            self.registry.unlink_directory(path, delay);
        }
        Ok(())
    }

    /// As [`Self::delete_log`], for a log that is in another directory now. It is unlinked without
    /// the delay: its space is what the move was for.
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

    /// Puts a log aside that no committed record knows: renamed, never deleted.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn quarantine_log(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<(), StorageError> {
        self.rename_log_directory(topic, partition, "stray", None).map(|_| ())
    }

    /// Removes the log's checkpoints too, unless they may belong to the topic `expected_id`.
    fn rename_log_directory(
        &self,
        topic: &str,
        partition: PartitionIndex,
        suffix: &str,
        expected_id: Option<Uuid>,
    ) -> Result<Option<(PathBuf, Duration)>, StorageError> {
        let environment = &self.registry.environment;
        environment.health.ensure_online()?;
        if self.known.lock().remove(&(topic.to_owned(), partition)).is_none() {
            return Ok(None);
        }
        let state = self.registry.remove(&(Arc::from(topic), partition));
        let delay = state.as_ref().map_or(0, |state| {
            state.set_deleted();
            state.config.load().file_delete_delay_ms
        });
        let unique = random().map(u128::from_be_bytes);
        let unique = environment.check_io("draw a random name", unique)?;
        let ending = format!("-{partition}.{unique:032x}-{suffix}");
        // File names end at 255 bytes, which a long topic name would exceed.
        let kept = topic.get(..topic.len().min(255 - ending.len())).unwrap_or(topic);
        let path = environment.root.join(format!("{kept}{ending}"));
        let has_no_id = matches!(read_topic_id(&self.log_path(topic, partition)), Ok(None));
        // A thread that is at work on the log must not find its files gone, or another log's in
        // their place.
        let rename = || environment.disk.rename(&self.log_path(topic, partition), &path);
        let renamed = state.map_or_else(rename, |state| state.with_segments_locked(rename));
        environment.check_io("rename a log", renamed)?;
        let tail = environment.checkpoints.marks(topic, partition).tail;
        let may_be_expected = tail.map_or(has_no_id, |mark| Some(mark.topic_id) == expected_id);
        if expected_id.is_none() || !may_be_expected {
            environment.checkpoints.remove(topic, partition);
        }
        Ok(Some((path, Duration::from_millis(delay))))
    }

    /// Space and health.
    #[must_use]
    pub fn usage(&self) -> DirectoryUsage {
        let environment = &self.registry.environment;
        DirectoryUsage {
            space: environment.disk.space(&environment.root).ok().flatten(),
            offline_reason: environment.health.offline_reason(),
        }
    }

    /// Whether its disk is full for clients.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.registry.environment.is_full()
    }

    /// Whether a failed write or sync put the directory out of service.
    #[must_use]
    pub fn is_offline(&self) -> bool {
        self.registry.environment.health.is_offline()
    }

    /// Why the directory is offline; if it is online, why some of its logs are not.
    #[must_use]
    pub fn failures(&self) -> Vec<StorageFailure> {
        self.registry.environment.health.failures()
    }

    /// Calls `listener` once when the directory or one of its logs goes offline, on the thread that
    /// met the failure and possibly under its locks. Only the first listener is kept.
    pub fn on_failure(&self, listener: impl Fn(&StorageFailure) + Send + Sync + 'static) {
        self.registry.environment.health.listen(listener);
    }

    /// Does now what the directory's threads do regularly: sync, save, release what logs hold that
    /// were idle for 10 s, write the checkpoints, unlink files that are due.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn maintain(&self) -> Result<(), StorageError> {
        let maintenance = &self.registry.environment.maintenance;
        maintenance.take_page_requests().into_iter().for_each(|one| self.registry.make_ready(one));
        let awake = maintenance.active_logs();
        self.registry.sync(false)?;
        self.registry.save(&awake)?;
        self.registry.save(&[])?;
        self.registry.sync(true)?;
        self.registry.write_checkpoint(CheckpointFile::Tail, DurabilityLevel::ProcessCrash)?;
        self.registry.unlink_due(Instant::now());
        Ok(())
    }

    /// The topic ids and partitions of the logs in which damage was found or suspected since the
    /// last call. [`inspect_damage`](crate::inspect_damage) gives the details.
    #[must_use]
    pub fn take_suspected_logs(&self) -> Vec<(Uuid, PartitionIndex)> {
        self.registry.environment.suspected_logs.take().into_iter().collect()
    }

    /// Calls `callback`, on any thread, when [`take_suspected_logs`](Self::take_suspected_logs) has
    /// another log. The callback must not block. Only the first one is kept.
    pub fn on_suspected_log(&self, callback: impl Fn() + Send + Sync + 'static) {
        self.registry.environment.suspected_logs.subscribe(Box::new(callback));
    }

    /// Lets logs keep so many files open; what is above that is closed.
    pub fn set_descriptor_budget(&self, files: usize) {
        self.registry.environment.descriptors.set_budget(files);
    }

    /// Descriptors that logs hold open at the moment.
    #[must_use]
    pub fn open_descriptors(&self) -> usize {
        self.registry.environment.descriptors.count()
    }
}

impl Drop for LogDirectory {
    fn drop(&mut self) {
        self.registry.environment.maintenance.stop();
        for thread in self.threads.drain(..) {
            // A thread that panicked has aborted the process already.
            let _ = thread.join();
        }
    }
}

/// The content of `meta.properties`.
struct MetaProperties {
    cluster_id: Option<String>,
    directory_id: Uuid,
}

impl MetaProperties {
    fn open(
        root: &Path,
        options: &DirectoryOptions,
        disk: &dyn Disk,
    ) -> Result<Self, OpenDirectoryError> {
        let path = root.join(META);
        let io = |error| OpenDirectoryError::Io { path: path.clone(), error };
        let text = match std::fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            Err(error) => return Err(io(error)),
        };
        let properties: BTreeMap<&str, &str> = text
            .lines()
            .filter(|line| !line.starts_with('#'))
            .filter_map(|line| line.split_once('='))
            .map(|(key, value)| (key.trim(), value.trim()))
            .collect();
        if properties.get("version").is_some_and(|version| *version != "1") {
            let reason = "only version 1 is understood".to_owned();
            return Err(OpenDirectoryError::Malformed { path, reason });
        }
        let node_id = options.node_id.to_string();
        let foreign = |key, found: &str, expected: &str| OpenDirectoryError::Foreign {
            path: root.to_owned(),
            key,
            found: found.to_owned(),
            expected: expected.to_owned(),
        };
        if let Some(found) = properties.get("node.id").filter(|found| **found != node_id) {
            return Err(foreign("node.id", found, &node_id));
        }
        let found = properties.get("cluster.id").copied();
        if let (Some(found), Some(expected)) = (found, &options.cluster_id)
            && found != expected
        {
            return Err(foreign("cluster.id", found, expected));
        }
        let cluster_id = options.cluster_id.clone().or(found.map(str::to_owned));
        let directory_id = match properties.get("directory.id") {
            None => new_uuid().map_err(io)?,
            Some(text) => Uuid::parse(text).ok_or_else(|| OpenDirectoryError::Malformed {
                path: path.clone(),
                reason: format!("directory.id {text} is no id"),
            })?,
        };
        let keys: BTreeSet<&str> = properties.keys().copied().collect();
        let is_complete = ["version", "node.id", "directory.id"].iter().all(|k| keys.contains(k))
            && (cluster_id.is_none() || keys.contains("cluster.id"));
        if !is_complete {
            let mut text = format!("version=1\nnode.id={node_id}\ndirectory.id={directory_id}\n");
            if let Some(cluster_id) = &cluster_id {
                text.push_str(&format!("cluster.id={cluster_id}\n"));
            }
            checkpoint::replace_atomically(
                disk,
                &path,
                text.as_bytes(),
                DurabilityLevel::PowerLoss,
            )
            .map_err(io)?;
        }
        Ok(Self { cluster_id, directory_id })
    }
}

fn lock(root: &Path) -> Result<File, OpenDirectoryError> {
    let path = root.join(".lock");
    let open = File::options().create(true).truncate(false).write(true).open(&path);
    let file = open.map_err(|error| OpenDirectoryError::Io { path: path.clone(), error })?;
    match rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file),
        Err(rustix::io::Errno::WOULDBLOCK) => {
            Err(OpenDirectoryError::InUse { path: root.to_owned() })
        }
        Err(error) => Err(OpenDirectoryError::Io { path, error: error.into() }),
    }
}

fn random() -> io::Result<[u8; 16]> {
    let mut bytes = [0; 16];
    let filled = rustix::rand::getrandom(&mut bytes[..], GetRandomFlags::empty());
    if filled != Ok(bytes.len()) {
        File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    }
    Ok(bytes)
}

fn new_uuid() -> io::Result<Uuid> {
    loop {
        if let Some(id) = Uuid::from_random(random()?) {
            return Ok(id);
        }
    }
}

/// The id of the topic whose log a directory holds, if it says so. A file that cannot be read is an
/// error: the log must not be taken for another topic's.
fn read_topic_id(directory: &Path) -> io::Result<Option<Uuid>> {
    let text = match std::fs::read_to_string(directory.join(PARTITION_METADATA)) {
        Err(error)
            if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidData) =>
        {
            return Ok(None);
        }
        text => text?,
    };
    let id = |line: &str| Uuid::parse(line.strip_prefix("topic_id:")?.trim());
    Ok(text.lines().find_map(id))
}

fn parse_log_name(name: &str) -> Option<(&str, PartitionIndex)> {
    let (topic, number) = name.rsplit_once('-')?;
    let is_number = !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit());
    let partition = PartitionIndex(is_number.then(|| number.parse().ok())??);
    is_valid_name(topic).then_some((topic, partition))
}

/// The topic and number in the name of a copy, `<topic>-<n>.<hex>-future`.
fn parse_future_name(name: &str) -> Option<(&str, PartitionIndex)> {
    let (log, _unique) = name.strip_suffix(FUTURE_SUFFIX)?.rsplit_once('.')?;
    parse_log_name(log)
}

/// Whether a directory is a deleted log as we and Kafka name it, `<topic>-<n>.<32 hex>-delete`.
fn is_deleted_name(name: &str) -> bool {
    let Some((log, unique)) = name.strip_suffix("-delete").and_then(|rest| rest.rsplit_once('.'))
    else {
        return false;
    };
    let is_unique = unique.len() == 32 && unique.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_unique && parse_log_name(log).is_some()
}

/// Logs hold no directories.
fn holds_only_files(disk: &dyn Disk, directory: &Path) -> io::Result<bool> {
    Ok(disk.list(directory)?.iter().all(|entry| !entry.is_directory))
}

fn is_valid_name(topic: &str) -> bool {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    (1..=249).contains(&topic.len()) && topic.bytes().all(is_legal) && topic != "." && topic != ".."
}
