//! When a topic begins and ceases to grow with the cluster.

use std::collections::BTreeSet;

use milena_protocol::ids::Uuid;
use milena_protocol::metadata_record::MetadataRecord;

use super::machine::Controller;
use crate::configs::{SAFE_REPLICATION_FACTOR, broker_keys};
use crate::metadata::growth::growth_record;
use crate::tier;

/// Keeps the batch of one maintenance step small.
const MAX_RECORDS: usize = 1000;

impl Controller {
    /// The record that lets a new topic grow, if it got `factor` replicas by default.
    pub(super) fn begin_growth(&self, topic_id: Uuid, factor: usize) -> Option<MetadataRecord> {
        let is_set = self.resolver().broker_set(broker_keys::DEFAULT_REPLICATION_FACTOR).is_some();
        (factor < SAFE_REPLICATION_FACTOR && !is_set && !self.image.admits_kafka())
            .then(|| growth_record(topic_id, Some(SAFE_REPLICATION_FACTOR)))
    }

    /// The records that end the growth of topics, because replicas are removed on purpose.
    pub(super) fn end_growth(&self, topics: BTreeSet<Uuid>) -> Vec<MetadataRecord> {
        topics.into_iter().filter_map(|id| tier::forget_missing_replicas(&self.image, id)).collect()
    }

    /// The records that end the growth of the topics that have their replicas, or are deleted.
    pub(super) fn end_finished_growth(&self) -> Vec<MetadataRecord> {
        let finished = tier::missing_replicas(&self.image).filter(|(id, factor)| {
            let mut partitions =
                self.image.topic_by_id(*id).into_iter().flat_map(|it| it.partitions());
            partitions.all(|(_, it)| !it.is_reassigning() && it.replicas.len() >= *factor)
        });
        self.end_growth(finished.map(|(id, _)| id).take(MAX_RECORDS).collect())
    }
}
