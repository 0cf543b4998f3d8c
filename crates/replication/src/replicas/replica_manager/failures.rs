//! Reports offline storage to operators, and offline logs to the controller. Offline directories
//! reach the controller with the broker's heartbeats. Also ends the wait of records whose log will
//! not come back.

use std::path::PathBuf;
use std::sync::Arc;

use milena_cluster::controller::directories::DirectoryAssignment;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::ids::Uuid;
use milena_protocol::partition::TopicIdPartition;
use milena_runtime::telemetry::names::PartitionName;
use milena_storage::{
    FailureScope, LogDirectory, OpenLogError, StorageError, StorageFailure, UndeliveredRecords,
};

use super::ReplicaManager;
use crate::replicas::disks::disk_failures::log_failure;
use crate::replicas::disks::full_disks::watch_space;

impl ReplicaManager {
    /// Adds the data directories that could not be opened at start, and logs them.
    #[must_use]
    pub fn with_unusable_directories(mut self, unusable: Vec<StorageFailure>) -> Self {
        unusable.iter().for_each(log_failure);
        self.directories.failures.unusable_directories = unusable;
        self
    }

    /// Adds the directory of the metadata log if it is not a data directory, and logs its failures.
    #[must_use]
    pub fn with_metadata_directory(mut self, directory: Option<Arc<LogDirectory>>) -> Self {
        if let Some(directory) = &directory {
            directory.on_failure(log_failure);
            watch_space(directory, &Arc::default());
        }
        self.directories.of_metadata = directory;
        self
    }

    /// The data directories, and that of the metadata log if it is another.
    pub fn all_directories(&self) -> impl Iterator<Item = &Arc<LogDirectory>> {
        self.directories().iter().chain(&self.directories.of_metadata)
    }

    /// The directory of the metadata log, if it is not a data directory.
    pub fn metadata_directory(&self) -> Option<&Arc<LogDirectory>> {
        self.directories.of_metadata.as_ref()
    }

    /// The data directories that could not be opened at start.
    pub fn unusable_directories(&self) -> &[StorageFailure] {
        &self.directories.failures.unusable_directories
    }

    /// All data directories and single logs that are offline.
    pub fn storage_failures(&self) -> Vec<StorageFailure> {
        let mut failures = self.unusable_directories().to_vec();
        failures.extend(self.all_directories().flat_map(|directory| directory.failures()));
        let failed = self.failed.read();
        let unopened = self.directories.failures.unopened_logs.lock();
        let current = unopened.iter().filter(|(replica, _)| failed.contains(replica));
        failures.extend(current.map(|(_, failure)| failure.clone()));
        failures
    }

    /// Reports logs to the controller as they go offline, until the runtime shuts down.
    pub async fn report_offline_logs(&self) {
        loop {
            self.directories.failures.log_failed.notified().await;
            for partition in self.all().iter().filter(|it| it.reader().has_failed()) {
                self.report_lost(partition.key());
            }
        }
    }

    /// Logs why a log was not opened. If only that log is affected, another replica takes over.
    pub(super) fn note_open_failure(
        &self,
        topic: &str,
        replica: TopicIdPartition,
        error: &OpenLogError,
    ) {
        let partition = PartitionName(topic, replica.partition);
        match error {
            OpenLogError::Io { path, error } => {
                self.note_unopened_log(replica, path.clone(), error.to_string());
            }
            OpenLogError::Storage(error) if error.is_offline() => {
                debug!(%partition, %error, "cannot open the log");
            }
            // The directory has reported that it is full.
            OpenLogError::Storage(StorageError::Full) => {
                debug!(%partition, "no space to open the log");
            }
            OpenLogError::Storage(error @ StorageError::Exhausted { .. }) => {
                error!(%partition, %error, "cannot open the log");
                self.note_exhausted(error);
            }
            error => {
                error!(%partition, %error, "cannot open the log");
                let (path, cause) = (partition.to_string().into(), error.to_string());
                let operation = "open a log";
                let failure = StorageFailure { scope: FailureScope::Log, path, operation, cause };
                self.directories.failures.unopened_logs.lock().insert(replica, failure);
            }
        }
    }

    fn note_unopened_log(&self, replica: TopicIdPartition, path: PathBuf, cause: String) {
        let operation = "open a log";
        let failure = StorageFailure { scope: FailureScope::Log, path, operation, cause };
        let known = self.directories.failures.unopened_logs.lock().insert(replica, failure.clone());
        if known.as_ref() != Some(&failure) {
            log_failure(&failure);
        }
        // The log is retried every second.
        let image = self.image.load();
        let partition = image.partition(replica.topic_id, replica.partition);
        // The controller already counts a replica in a lost or missing directory as offline.
        if !self.directories.is_gone(partition.and_then(|it| it.directory_of(self.node))) {
            self.report_lost(replica);
        }
    }

    /// Deletes the undelivered records of deleted topics, and quarantines those of other partitions
    /// that this broker does not host. The image must be from this run.
    pub(super) fn discard_undelivered_records(
        &self,
        directory: &LogDirectory,
        image: &MetadataImage,
        removed_topics: &[Uuid],
    ) {
        for records in directory.undelivered_records() {
            let path = records.path.display();
            let discarded = if records.topic_id.is_some_and(|id| removed_topics.contains(&id)) {
                directory.delete_undelivered(&records)
            } else if self.hosts(image, &records) {
                continue;
            } else {
                warn!(%path, "setting aside the undelivered records of a stray log");
                directory.quarantine_undelivered(&records)
            };
            if let Err(error) = discarded {
                error!(%path, %error, "cannot discard undelivered records");
            }
        }
    }

    fn hosts(&self, image: &MetadataImage, records: &UndeliveredRecords) -> bool {
        let topic = match records.topic_id {
            Some(topic_id) => image.topic_by_id(topic_id),
            None => image.topic(&records.partition.topic),
        };
        let partition = topic.and_then(|topic| topic.partition(records.partition.partition));
        partition.is_some_and(|partition| partition.replicas.contains(&self.node))
    }

    /// Takes a replica out of the ISR and the elections, unless no other replica is eligible.
    pub(super) fn report_lost(&self, TopicIdPartition { topic_id, partition }: TopicIdPartition) {
        let directory = Uuid::LOST_DIRECTORY;
        self.shared.report_directory(DirectoryAssignment { directory, topic_id, partition });
    }
}
