//! The consumer lag of a group in a partition, in offsets and in time.
//!
//! | | from | to |
//! | --- | --- | --- |
//! | offsets | the committed offset, or the log start offset if that is higher | the end of the records that the group may read |
//! | time | the timestamp of the first record from there on | now |
//!
//! As in other tools, lag counts offsets, including those of compacted records and transaction
//! markers. The time lag is based on a record that the group would actually receive, so a group
//! with only markers left has none. Computing it reads one batch from the log, or only its header
//! if the group is at the start of a batch.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::codec::Text;
use milena_protocol::ids::{Offset, PartitionIndex, Timestamp, Uuid};
use milena_protocol::record::batch::Batch;
use milena_storage::{LogReader, ReadError};

use milena_broker::broker::Broker;
use milena_broker::replicas::partition::Partition;

/// Which records a group may read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IsolationLevel {
    /// All acknowledged records.
    #[default]
    ReadUncommitted,
    /// Records that are non-transactional or belong to a committed transaction.
    ReadCommitted,
}

/// An offset that a group has committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupOffset {
    pub topic: Text,
    /// The topic's id at the time of the commit; zero if unknown.
    pub topic_id: Uuid,
    pub partition: PartitionIndex,
    /// The offset of the next record that the group will read.
    pub offset: Offset,
}

/// The consumer lag of a group in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupLag {
    /// The end offset of the records that the group may read.
    pub end: Offset,
    /// The next offset that the group will read.
    next: Offset,
    isolation: IsolationLevel,
}

impl GroupOffset {
    /// Returns the local partition, if this broker leads or follows it. A follower learns the end
    /// offset slightly later. Returns `None` if the topic was deleted, even if it was recreated
    /// under the same name.
    #[must_use]
    pub fn find(&self, broker: &Broker) -> Option<Arc<Partition>> {
        let image = broker.metadata.image();
        let topic_id = image.topic(&self.topic)?.id();
        let hosted = || broker.replicas.hosting(&topic_id, self.partition).ok();
        if self.is_there(&image) { hosted() } else { None }
    }

    /// Returns whether the partition exists and belongs to the topic for which the offset was
    /// committed.
    #[must_use]
    pub fn is_there(&self, image: &MetadataImage) -> bool {
        image.topic(&self.topic).is_some_and(|topic| {
            let is_of_it = self.topic_id == Uuid::ZERO || self.topic_id == topic.id();
            is_of_it && topic.partition(self.partition).is_some()
        })
    }
}

impl GroupLag {
    /// Computes the lag of a group whose next offset is `next`, without reading the log.
    #[must_use]
    pub fn of(partition: &Partition, next: Offset, isolation: IsolationLevel) -> Self {
        let offsets = partition.reader().offsets();
        let end = match isolation {
            IsolationLevel::ReadUncommitted => offsets.high_watermark,
            IsolationLevel::ReadCommitted => partition.last_stable_offset(),
        };
        Self { end, next: next.max(offsets.log_start_offset), isolation }
    }

    /// Computes the lag from the start and end offsets reported by a remote leader.
    #[must_use]
    pub fn told((start, end): (Offset, Offset), next: Offset, isolation: IsolationLevel) -> Self {
        Self { end, next: next.max(start), isolation }
    }

    /// Returns the lag in offsets, which is never negative.
    #[must_use]
    pub fn offsets(&self) -> i64 {
        self.end.0.saturating_sub(self.next.0).max(0)
    }

    /// Returns the age of the first unconsumed record, by its timestamp: zero if none is left,
    /// `None` if it has no timestamp. May block.
    ///
    /// # Errors
    /// When the log cannot be read at that offset.
    pub fn age(
        &self,
        partition: &Partition,
        now: Timestamp,
    ) -> Result<Option<Duration>, ReadError> {
        let reader = partition.reader();
        let is_hidden = |batch: &Batch<'_>| {
            self.isolation == IsolationLevel::ReadCommitted && is_aborted(reader, batch)
        };
        let Some(first) = reader.first_record_from(self.next, self.end, is_hidden)? else {
            return Ok(Some(Duration::ZERO));
        };
        if first.timestamp == Timestamp::NONE {
            return Ok(None);
        }
        // Producers' clocks may be ahead of ours.
        let age_ms = u64::try_from(now.0.saturating_sub(first.timestamp.0)).unwrap_or(0);
        Ok(Some(Duration::from_millis(age_ms)))
    }
}

/// Whether a batch belongs to an aborted transaction.
fn is_aborted(reader: &LogReader, batch: &Batch<'_>) -> bool {
    let at = batch.base_offset();
    batch.attributes().is_transactional()
        && reader.aborted_transactions(at, batch.next_offset()).iter().any(|aborted| {
            aborted.producer_id == batch.producer_id()
                && aborted.first_offset <= at
                && at <= aborted.last_offset
        })
}
