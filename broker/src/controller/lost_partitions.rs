//! Detects partitions that the metadata has lost, between a broker's start and its registration.
//!
//! Without its marks, a metadata log that has lost its end looks whole. But a partition's log is
//! only created for a committed record, so a log without that record is evidence of the loss.

use std::collections::BTreeSet;
use std::sync::Arc;

use milena_cluster::controller::ledger::AppendedBatch;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::ids::{NodeId, PartitionIndex, Uuid};
use milena_protocol::metadata_record::MetadataRecord;
use milena_storage::{FoundPartition, Log, LogDirectory, StorageError};

use super::metadata_log;
use super::metadata_publisher::has_registration;

/// Compares a broker's logs with the metadata records that it commits or truncates.
pub struct LostPartitionCheck {
    directories: Vec<Arc<LogDirectory>>,
    /// Whether nothing shows that this node's metadata log is whole.
    lacks_marks: bool,
    /// This run of the broker, whose registration follows the records of all its logs.
    run: (NodeId, Uuid),
    deleted_topics: BTreeSet<Uuid>,
}

impl LostPartitionCheck {
    pub fn new(
        directories: Vec<Arc<LogDirectory>>,
        metadata_directory: &LogDirectory,
        run: (NodeId, Uuid),
    ) -> Self {
        let lacks_marks = metadata_directory.lacks_marks();
        Self { directories, lacks_marks, run, deleted_topics: BTreeSet::new() }
    }

    pub(super) fn on_commit(&mut self, batch: &AppendedBatch) {
        for record in &batch.records {
            if let MetadataRecord::RemoveTopic(topic) = record {
                self.deleted_topics.insert(topic.topic_id);
            }
        }
    }

    /// Reports the logs whose partitions were created by batches that the leader does not have.
    pub(super) fn before_truncation<'a>(
        &self,
        batches: impl Iterator<Item = &'a AppendedBatch>,
        metadata_log: &Log,
    ) -> Result<(), StorageError> {
        let mut created = BTreeSet::new();
        for record in batches.flat_map(|batch| &batch.records) {
            if let MetadataRecord::Partition(partition) = record {
                created.insert((partition.topic_id, partition.partition_id));
            }
        }
        if created.is_empty() {
            return Ok(());
        }
        self.report(metadata_log, |log, topic_id| created.contains(&(topic_id, log.partition)))
    }

    /// Whether this committed image has all records that the logs can belong to.
    pub(super) fn is_due(&self, image: &MetadataImage) -> bool {
        has_registration(image, self.run)
    }

    /// Reports the logs whose partitions neither exist nor were deleted.
    pub(super) fn finish(
        self,
        image: &MetadataImage,
        metadata_log: &Log,
    ) -> Result<(), StorageError> {
        // By name, because a replica handles a damaged topic id itself.
        let is_unknown = |topic: &str, index: PartitionIndex| {
            topic != metadata_log::TOPIC
                && image.topic(topic).is_none_or(|topic| topic.partition(index).is_none())
        };
        // Unlike the topic ids, the names are in memory.
        let mut names = self.directories.iter().flat_map(|directory| directory.unopened());
        if !self.lacks_marks || !names.any(|(topic, index)| is_unknown(&topic, index)) {
            return Ok(());
        }
        self.report(metadata_log, |log, topic_id| {
            is_unknown(&log.topic, log.partition) && !self.deleted_topics.contains(&topic_id)
        })
    }

    fn report(
        &self,
        metadata_log: &Log,
        is_lost: impl Fn(&FoundPartition, Uuid) -> bool,
    ) -> Result<(), StorageError> {
        let logs = self.directories.iter().flat_map(|directory| directory.partitions());
        let lost = logs.filter(|log| log.topic_id.is_some_and(|topic_id| is_lost(log, topic_id)));
        let topics: BTreeSet<String> = lost.map(|log| log.topic).collect();
        if topics.is_empty() {
            return Ok(());
        }
        for topic in topics {
            error!(topic, "the metadata has lost partitions, whose logs are renamed to -stray");
        }
        // Without names, because the reader of the report may lack permission for the topics.
        metadata_log.report_loss(
            "the metadata has lost partitions: create the topics that this node's log names again, \
             and take their records from the -stray directories",
        )
    }
}
