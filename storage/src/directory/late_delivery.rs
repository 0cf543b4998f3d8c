//! Delivers the records that a replay had to keep, when their log is opened in any directory.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use milena_protocol::ids::Uuid;
use milena_protocol::partition::TopicPartition;

use super::LogDirectory;
use super::replay::undelivered::UndeliveredRecords;
use crate::error::OpenLogError;
use crate::health;

impl LogDirectory {
    /// Lists the files with records of a previous process that their logs do not have yet.
    pub fn undelivered_records(&self) -> Vec<UndeliveredRecords> {
        self.undelivered.list()
    }

    /// Deletes undelivered records, because a committed record has deleted their topic.
    ///
    /// # Errors
    /// Fails on a disk error. They are still listed then.
    pub fn delete_undelivered(&self, records: &UndeliveredRecords) -> io::Result<()> {
        self.undelivered.remove(records)
    }

    /// Quarantines undelivered records of a log that this node no longer hosts.
    ///
    /// # Errors
    /// Fails on a disk error. They are still listed then.
    pub fn quarantine_undelivered(&self, records: &UndeliveredRecords) -> io::Result<()> {
        self.undelivered.quarantine(records)
    }

    /// Lets each directory deliver the records that wait in the others.
    pub(crate) fn share_undelivered_records(directories: &[Arc<Self>]) {
        for holder in directories.iter().filter(|it| !it.undelivered.is_empty()) {
            for other in directories.iter().filter(|it| !Arc::ptr_eq(it, holder)) {
                let mut known = other.undelivered_elsewhere.lock();
                if !known.iter().any(|it| Arc::ptr_eq(it, &holder.undelivered)) {
                    known.push(Arc::clone(&holder.undelivered));
                }
            }
        }
    }

    /// Lists the files whose records the log in the directory `log` has rejected.
    pub(super) fn files_rejected_by(&self, log: &Path) -> Vec<PathBuf> {
        let elsewhere = self.undelivered_elsewhere.lock();
        elsewhere.iter().chain([&self.undelivered]).flat_map(|it| it.rejected_by(log)).collect()
    }

    /// Completes a log that is about to be opened, and returns what was repaired in it.
    pub(super) fn deliver_waiting_records(
        &self,
        key: &TopicPartition,
        topic_id: Uuid,
    ) -> Result<Vec<String>, OpenLogError> {
        let mut repairs = Vec::new();
        let elsewhere = self.undelivered_elsewhere.lock().clone();
        for files in elsewhere.iter().chain([&self.undelivered]).filter(|it| !it.is_empty()) {
            let path = self.log_path(&key.topic, key.partition);
            // The next attempt writes everything again, so even a failed sync may be retried.
            let delivered = files.deliver((key, topic_id), (&**self.disk(), &path));
            repairs.extend(delivered.map_err(|error| {
                let transient = health::transient_error("deliver records", &error);
                transient.map_or(OpenLogError::Io { path, error }, OpenLogError::Storage)
            })?);
        }
        let mut replayed = self.replay_repairs.lock();
        if !replayed.is_empty() {
            repairs.extend(replayed.remove(&key.to_string()).unwrap_or_default());
        }
        Ok(repairs)
    }
}
