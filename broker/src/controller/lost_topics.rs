//! Detects topics that the metadata has lost.
//!
//! Without its marks, a metadata log that has lost its end looks whole. The only evidence is then
//! the log of a topic that no committed record has created or deleted.

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_cluster::controller::ledger::AppendedBatch;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::ids::{NodeId, Uuid};
use milena_protocol::metadata_record::MetadataRecord;
use milena_storage::{Log, LogDirectory, StorageError};

use super::metadata_log;

/// The topics that have logs on a broker, but have not appeared in its metadata yet.
pub struct UnknownTopics {
    names: BTreeMap<Uuid, String>,
    /// This run of the broker, whose registration follows the records of all these topics.
    run: (NodeId, Uuid),
}

impl UnknownTopics {
    /// Reads the topic id of every log. `image` is the committed one.
    pub fn find(
        directories: &[Arc<LogDirectory>],
        image: &MetadataImage,
        run: (NodeId, Uuid),
    ) -> Self {
        let logs = directories.iter().flat_map(|directory| directory.partitions());
        let names = logs
            .filter(|log| log.topic != metadata_log::TOPIC)
            .filter_map(|log| Some((log.topic_id?, log.topic)))
            .filter(|(id, _)| image.topic_by_id(*id).is_none());
        Self { names: names.collect(), run }
    }

    /// Forgets the topics that a committed batch creates.
    pub(super) fn replay(&mut self, batch: &AppendedBatch) {
        for record in &batch.records {
            if let MetadataRecord::Topic(topic) = record {
                self.names.remove(&topic.topic_id);
            }
        }
    }

    /// Whether the topics that are still unknown with this committed image are lost.
    pub(super) fn is_settled(&self, image: &MetadataImage) -> bool {
        let (node, incarnation_id) = self.run;
        image.broker(node).is_some_and(|broker| broker.incarnation_id == incarnation_id)
    }

    /// Adds the lost topics, if any, to the loss report of the metadata log.
    pub(super) fn report(mut self, log: &Log, image: &MetadataImage) -> Result<(), StorageError> {
        // The log of a known name may only have a damaged id, which its replica handles.
        self.names.retain(|_, name| image.topic(name).is_none());
        if self.names.is_empty() {
            return Ok(());
        }
        for (topic_id, topic) in &self.names {
            error!(
                topic, %topic_id, report = %log.loss_report_path().display(),
                "the metadata has lost a topic; its records remain in the -stray directories"
            );
        }
        // Without names, because the reader of the report may lack permission for the topics.
        log.report_loss("topics are lost, but their records remain in the -stray directories")
    }
}
