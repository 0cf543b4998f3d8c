//! The metadata that a node holds: the image at the last commit, the batches after it that may not
//! be committed, and the controller, which has replayed both.
//!
//! The driver keeps the bytes of the log and reports its changes here: appended batches,
//! truncations, commits, and snapshots that replace the log.

use std::sync::Arc;

use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};
use milena_protocol::metadata_record::MetadataRecord;
use milena_protocol::record::run::Batches;

use super::machine::Controller;
use crate::configs::StaticValues;
use crate::metadata::batch::{self, BadBatch};
use crate::metadata::delta::{MetadataChanges, MetadataDelta, ReplayError};
use crate::metadata::image::MetadataImage;
use crate::quorum;

#[derive(Clone, Debug, PartialEq)]
pub struct AppendedBatch {
    pub base_offset: Offset,
    /// The offset after its last record.
    pub end_offset: Offset,
    pub epoch: LeaderEpoch,
    /// Its records; empty for a control batch, which only takes up offsets.
    pub records: Vec<MetadataRecord>,
}

impl AppendedBatch {
    /// Decodes a batch from the leader or from the log.
    pub fn read(batch: &quorum::ReplicatedBatch) -> Result<Self, BadBatch> {
        let mut records = Vec::new();
        for one in Batches::new(&batch.bytes) {
            records.extend(batch::decode_records(&one)?);
        }
        let quorum::ReplicatedBatch { base_offset, end_offset, epoch, .. } = *batch;
        Ok(Self { base_offset, end_offset, epoch, records })
    }
}

#[derive(Clone, Debug)]
pub struct MetadataLedger {
    node: NodeId,
    static_values: StaticValues,
    controller: Controller,
    image: Arc<MetadataImage>,
    /// The uncommitted batches in log order, without gaps.
    uncommitted: Vec<AppendedBatch>,
}

impl MetadataLedger {
    /// Starts from a snapshot's image and the batches after it; `static_values` is the node's own
    /// configuration.
    ///
    /// # Errors
    /// If a record contradicts earlier ones, which indicates a bug or a corrupt log.
    pub fn new(
        node: NodeId,
        static_values: StaticValues,
        image: MetadataImage,
        tail: Vec<AppendedBatch>,
    ) -> Result<Self, ReplayError> {
        let controller = Controller::new(node, static_values.clone(), image.clone());
        let image = Arc::new(image);
        let mut ledger = Self { node, static_values, controller, image, uncommitted: Vec::new() };
        tail.into_iter().try_for_each(|batch| ledger.append(batch))?;
        Ok(ledger)
    }

    /// The image at the last commit.
    pub fn image(&self) -> &Arc<MetadataImage> {
        &self.image
    }

    pub fn controller(&self) -> &Controller {
        &self.controller
    }

    /// The batches after the last commit, in log order.
    pub fn uncommitted(&self) -> &[AppendedBatch] {
        &self.uncommitted
    }

    /// Adds a batch that was appended to the log.
    ///
    /// # Errors
    /// If a record contradicts earlier ones, which indicates a bug or a corrupt log.
    ///
    /// # Panics
    /// If the batch does not follow the previous one.
    pub fn append(&mut self, appended: AppendedBatch) -> Result<(), ReplayError> {
        let last = self.uncommitted.last();
        let follows = last.is_none_or(|last| last.end_offset == appended.base_offset);
        assert!(follows, "{} does not follow the previous batch", appended.base_offset);
        replay(&mut self.controller, &appended)?;
        self.uncommitted.push(appended);
        Ok(())
    }

    /// Truncates the log and rebuilds the controller without the truncated batches.
    ///
    /// # Errors
    /// If a record contradicts earlier ones, which is a bug.
    ///
    /// # Panics
    /// If a committed batch would be truncated.
    pub fn truncate(&mut self, end: Offset) -> Result<(), ReplayError> {
        assert!(end > self.image.offset(), "truncating to {end} would remove committed records");
        self.uncommitted.retain(|batch| batch.end_offset <= end);
        self.rebuild()
    }

    /// Replaces everything with another image and returns the differences.
    pub fn install(&mut self, image: MetadataImage) -> MetadataChanges {
        let changes = MetadataChanges::between(&self.image, &image);
        self.uncommitted.clear();
        self.controller = Controller::new(self.node, self.static_values.clone(), image.clone());
        self.image = Arc::new(image);
        changes
    }

    /// Commits all batches below the high watermark and returns the changes; none if nothing new is
    /// committed.
    ///
    /// # Errors
    /// If a record contradicts earlier ones, which is a bug.
    pub fn commit(
        &mut self,
        high_watermark: Offset,
    ) -> Result<Option<MetadataChanges>, ReplayError> {
        let count = self.uncommitted.partition_point(|batch| batch.end_offset <= high_watermark);
        if count == 0 {
            return Ok(None);
        }
        let mut delta = MetadataDelta::new(&self.image);
        for batch in self.uncommitted.drain(..count) {
            for (index, record) in batch.records.iter().enumerate() {
                delta.replay(batch.base_offset.plus(index as i64), batch.epoch, record)?;
            }
            // A control record takes up an offset and changes nothing.
            delta.advance(batch.end_offset.plus(-1), batch.epoch);
        }
        let (image, changes) = delta.finish();
        self.image = Arc::new(image);
        Ok(Some(changes))
    }

    fn rebuild(&mut self) -> Result<(), ReplayError> {
        let image = (*self.image).clone();
        self.controller = Controller::new(self.node, self.static_values.clone(), image);
        self.uncommitted.iter().try_for_each(|batch| replay(&mut self.controller, batch))
    }

    pub fn check_invariants(&self) {
        self.controller.check_invariants();
        let last = self.uncommitted.last().map(|batch| batch.end_offset.plus(-1));
        let last = last.unwrap_or(self.image.offset());
        assert_eq!(self.controller.image().offset(), last, "the controller is at the log's end");
        let first = self.uncommitted.first();
        assert!(first.is_none_or(|first| first.base_offset > self.image.offset()));
        let is_next = |a: &AppendedBatch, b: &AppendedBatch| a.end_offset == b.base_offset;
        assert!(self.uncommitted.is_sorted_by(is_next), "the uncommitted batches have a gap");
    }
}

fn replay(controller: &mut Controller, batch: &AppendedBatch) -> Result<(), ReplayError> {
    controller.replay(batch.base_offset, batch.epoch, &batch.records)?;
    controller.advance(batch.end_offset.plus(-1), batch.epoch);
    Ok(())
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::Uuid;
    use milena_protocol::metadata_record::TopicRecord;

    use super::*;

    fn topic(number: u128) -> AppendedBatch {
        let record = TopicRecord {
            name: format!("t{number}").as_str().into(),
            topic_id: Uuid::from_u128(number),
        };
        AppendedBatch {
            base_offset: Offset(number as i64),
            end_offset: Offset(number as i64 + 1),
            epoch: LeaderEpoch(1),
            records: vec![MetadataRecord::Topic(record)],
        }
    }

    /// Topics 0 and 1, both uncommitted.
    fn ledger() -> MetadataLedger {
        let tail = vec![topic(0), topic(1)];
        MetadataLedger::new(NodeId(1), StaticValues::new(), MetadataImage::default(), tail).unwrap()
    }

    fn names(image: &MetadataImage) -> Vec<String> {
        image.topics().map(|topic| topic.name().to_string()).collect()
    }

    /// Brokers must not act on records that another leader may still truncate.
    #[test]
    fn the_image_has_committed_records_and_the_controller_all() {
        let mut ledger = ledger();
        assert_eq!(names(ledger.image()), [""; 0]);
        assert_eq!(names(ledger.controller().image()), ["t0", "t1"]);
        let changes = ledger.commit(Offset(1)).unwrap().unwrap();
        assert_eq!(changes.created_topics, [Uuid::from_u128(0)].into());
        assert_eq!(names(ledger.image()), ["t0"]);
        ledger.check_invariants();
        assert_eq!(ledger.commit(Offset(1)).unwrap(), None, "nothing new is committed");
    }

    #[test]
    fn the_controller_forgets_truncated_records() {
        let mut ledger = ledger();
        ledger.truncate(Offset(1)).unwrap();
        ledger.check_invariants();
        assert_eq!(names(ledger.controller().image()), ["t0"]);
        let other = AppendedBatch { epoch: LeaderEpoch(2), ..topic(2) };
        ledger
            .append(AppendedBatch { base_offset: Offset(1), end_offset: Offset(2), ..other })
            .unwrap();
        ledger.commit(Offset(2)).unwrap();
        ledger.check_invariants();
        assert_eq!(names(ledger.image()), ["t0", "t2"]);
        assert_eq!(ledger.image().epoch(), LeaderEpoch(2));
    }

    #[test]
    #[should_panic(expected = "truncating to 1 would remove committed records")]
    fn committed_records_are_not_truncated() {
        let mut ledger = ledger();
        ledger.commit(Offset(2)).unwrap();
        let _ = ledger.truncate(Offset(1));
    }

    /// A control batch must not look like a gap or shift the offsets of later records.
    #[test]
    fn a_control_batch_takes_up_offsets_and_changes_nothing() {
        let mut ledger = ledger();
        let control = AppendedBatch { records: Vec::new(), ..topic(2) };
        ledger.append(control).unwrap();
        ledger.append(topic(3)).unwrap();
        let changes = ledger.commit(Offset(4)).unwrap().unwrap();
        ledger.check_invariants();
        assert_eq!(changes.created_topics.len(), 3);
        assert_eq!(ledger.image().offset(), Offset(3));
    }

    #[test]
    fn a_snapshot_replaces_everything() {
        let mut other = MetadataImage::default();
        let MetadataRecord::Topic(record) = topic(7).records.remove(0) else { unreachable!() };
        other.replay(Offset(9), LeaderEpoch(3), &MetadataRecord::Topic(record)).unwrap();
        let mut ledger = ledger();
        ledger.commit(Offset(1)).unwrap();
        let changes = ledger.install(other);
        ledger.check_invariants();
        assert_eq!(changes.created_topics, [Uuid::from_u128(7)].into());
        assert_eq!(changes.removed_topics.len(), 1);
        assert_eq!(names(ledger.controller().image()), ["t7"]);
        assert_eq!(ledger.image().offset(), Offset(9));
    }

    #[test]
    fn a_record_that_does_not_fit_is_rejected() {
        let mut ledger = ledger();
        let again = AppendedBatch { base_offset: Offset(2), end_offset: Offset(3), ..topic(1) };
        assert_eq!(ledger.append(again), Err(ReplayError::DuplicateTopic("t1".into())));
    }
}
