//! Logs that are missing from a data directory, and the losses that its logs have reported.

use std::io;
use std::path::PathBuf;

use milena_protocol::ids::{LeaderEpoch, PartitionIndex, Uuid};
use milena_protocol::partition::{TopicIdPartition, TopicPartition};

use super::LogDirectory;
use super::names::is_valid_name;
use super::replay::delivery::segment_offsets;
use super::replay::was_active;
use super::topic_id::read_topic_id;
use crate::error::{OpenLogError, StorageError};
use crate::log::evidence::IncompleteLog;
use crate::state_files::LOST_RECORDS;

/// A loss of records that no operator has acknowledged yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LossReport {
    pub topic: String,
    pub partition: PartitionIndex,
    /// The latest losses, with their offsets.
    pub description: String,
    /// The file that lists the log's losses. Deleting it acknowledges them.
    pub path: PathBuf,
}

/// The number of lines of a report that describe it. One start may write several.
const DESCRIBED_LOSSES: usize = 3;

fn describe_latest(report: &str) -> String {
    let lines: Vec<&str> = report.lines().collect();
    let latest = lines.rchunks(DESCRIBED_LOSSES).next();
    latest.map_or("records were lost".to_owned(), |lines| lines.join("; "))
}

impl LogDirectory {
    /// Creates the directory of a missing log. It opens as an incomplete log, and its checkpoints
    /// record what it had. Does nothing if the log exists.
    ///
    /// # Errors
    /// When the name is invalid or taken, or the disk fails or is full.
    pub fn replace_missing_log(
        &self,
        topic: &str,
        topic_id: Uuid,
        partition: PartitionIndex,
    ) -> Result<(), OpenLogError> {
        let environment = &self.registry.environment;
        environment.health.ensure_online()?;
        if !is_valid_name(topic) || partition.0 < 0 {
            return Err(OpenLogError::InvalidName);
        }
        if self.has_log(topic, partition) {
            return Ok(());
        }
        self.admit_new_log(topic, topic_id)?;
        let marks = environment.checkpoints.marks(topic, partition);
        let is_of_other_topic = marks.tail.is_some_and(|mark| mark.topic_id != topic_id);
        if is_of_other_topic || marks == Default::default() {
            self.forget_checkpoints(topic, partition)?;
        }
        self.create_log_directory(topic, partition)?;
        self.known.lock().insert(TopicPartition::new(topic, partition), None);
        Ok(())
    }

    /// Returns whether the previous process ended without an orderly stop, so that its write
    /// buffers and sync journals may have held the only copy of records.
    pub fn follows_crash(&self) -> bool {
        let previous = self.previous.as_ref().filter(|it| it.keeps_marks);
        self.had_fast_writes || previous.is_some_and(|it| !it.is_synced)
    }

    /// Returns whether the directory had no complete marks when it was opened, so that a log
    /// without any may have had records. A process without marks has left checkpoints instead.
    pub fn lacks_marks(&self) -> bool {
        self.previous.as_ref().is_none_or(|it| it.keeps_marks)
            && !self.registry.environment.marks.was_sealed
    }

    /// Records for the next process that a log without marks has had no records. Call it once every
    /// expected log is open or marked as incomplete.
    pub fn seal_marks(&self) {
        let environment = &self.registry.environment;
        // On a full disk the next process only doubts more.
        let _ = environment.marks.seal(&*environment.disk);
    }

    /// Marks a closed log that has no segment as having lost an unknown number of records. Blocks.
    pub fn doubt_missing_log(
        &self,
        topic: &str,
        index: PartitionIndex,
    ) -> Result<(), StorageError> {
        let environment = &self.registry.environment;
        let (disk, path) = (&*environment.disk, self.log_path(topic, index));
        // Opening the log reports a directory that cannot be listed.
        if !segment_offsets(disk, &path).is_ok_and(|segments| segments.is_empty()) {
            return Ok(());
        }
        let marked = IncompleteLog::mark_lost_tail(disk, &path).map(drop);
        environment.check_io("mark a log as incomplete", marked)
    }

    /// Returns whether this directory has marks of a log, which a log that was copied here lacks.
    pub fn has_marks_of(&self, log: TopicIdPartition) -> bool {
        self.registry.environment.marks.marks(log).highest().is_some()
    }

    /// The last leader epoch in which a closed log has led or followed, if its marks record one.
    pub fn last_epoch_of(&self, log: TopicIdPartition) -> Option<LeaderEpoch> {
        let stored = self.registry.environment.marks.marks(log);
        let marks = [stored.written, stored.durable].into_iter().flatten();
        marks.map(|mark| mark.followed_epoch).max().filter(|epoch| *epoch != LeaderEpoch::NONE)
    }

    /// Whether a closed log must outlast its replica: it has a loss to report, or may have records
    /// that were acknowledged, but not committed. Blocks.
    pub fn must_keep_log(&self, topic: &str, log: TopicIdPartition) -> bool {
        let marks = &self.registry.environment.marks;
        let has_tail = marks.marks(log).highest().is_none_or(|mark| mark.committed < mark.end);
        marks.leader_acks(log).is_some_and(|acks| has_tail || acks.may_be_lost)
            || LOST_RECORDS.path(&self.log_path(topic, log.partition)).exists()
    }

    /// Reads the topic id of a log; `None` if it is missing or unreadable. Blocks.
    pub fn topic_id_of(&self, topic: &str, partition: PartitionIndex) -> Option<Uuid> {
        read_topic_id(&self.log_path(topic, partition)).ok().flatten()
    }

    /// Marks a closed log as possibly missing its newest records, because it was moved here after
    /// a crash, from a directory that the node no longer has. Does nothing if the log was idle, or
    /// has been opened here before. Blocks.
    pub fn doubt_moved_log(&self, topic: &str, log: TopicIdPartition) -> Result<(), StorageError> {
        let environment = &self.registry.environment;
        let (disk, path) = (&*environment.disk, self.log_path(topic, log.partition));
        let is_known = self.has_marks_of(log)
            || environment.checkpoints.marks(topic, log.partition) != Default::default();
        if is_known || !was_active(disk, &path) {
            return Ok(());
        }
        let marked = IncompleteLog::mark_lost_tail(disk, &path).and_then(|mark| {
            mark.map_or(Ok(()), |mark| disk.sync_data(&mark))?;
            disk.sync_directory(&path)
        });
        environment.check_io("mark a log as incomplete", marked)
    }

    /// Quarantines a log whose `partition.metadata` does not have `expected_id`. Checkpoints that
    /// have this id stay, so that [`Self::replace_missing_log`] knows which records are lost.
    pub fn quarantine_mismatched_log(
        &self,
        topic: &str,
        expected_id: Uuid,
        partition: PartitionIndex,
    ) -> Result<(), StorageError> {
        self.rename_log_directory(topic, partition, "stray", Some(expected_id)).map(|_| ())
    }

    /// Drops the checkpoints of logs that are not here and not expected, so that a later log of the
    /// same name does not seem to have lost records.
    pub fn forget_absent_logs(&self, is_expected: impl Fn(&str, PartitionIndex) -> bool) {
        let checkpoints = &self.registry.environment.checkpoints;
        let absent = {
            let (known, futures) = (self.known.lock(), self.futures.lock());
            checkpoints.logs(|key| !known.contains_key(key) && !futures.contains_key(key))
        };
        for TopicPartition { topic, partition } in absent {
            if !is_expected(&topic, partition) {
                checkpoints.remove(&topic, partition);
            }
        }
    }

    /// As [`Self::loss_reports`], without reading a file. So they lack their offsets, and may have
    /// been acknowledged since the last read.
    pub fn known_losses(&self) -> Vec<LossReport> {
        let known = self.registry.environment.loss_reports.lock();
        let reports = known.iter().map(|TopicPartition { topic, partition }| LossReport {
            topic: topic.to_string(),
            partition: *partition,
            description: describe_latest(""),
            path: self.log_path(topic, *partition).join(LOST_RECORDS.name),
        });
        reports.collect()
    }

    /// The losses that the open logs have reported, now or in an earlier process. Reads one small
    /// file for each.
    pub fn loss_reports(&self) -> Vec<LossReport> {
        let (known, mut reports) = (&self.registry.environment.loss_reports, self.known_losses());
        reports.retain_mut(|report| {
            report.description = match std::fs::read_to_string(&report.path) {
                Ok(text) => describe_latest(&text),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    let key = TopicPartition::new(report.topic.as_str(), report.partition);
                    known.lock().remove(&key);
                    // The log may have reported another loss since the read.
                    if !report.path.exists() {
                        return false;
                    }
                    known.lock().insert(key);
                    return true;
                }
                Err(error) => format!("records were lost, and the report is unreadable: {error}"),
            };
            true
        });
        reports
    }

    /// Writes the checkpoints now if logs were opened that end below them, so that a restart does
    /// not find the same loss again. Otherwise that takes up to five seconds.
    pub fn write_outdated_checkpoints(&self) {
        // A failure is retried with the regular checkpoints, or has taken the directory offline.
        let _ = self.registry.write_outdated_checkpoints();
    }
}
