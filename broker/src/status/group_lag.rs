//! Measures consumer lag in this node's own logs, which needs no request and no permission to read.
//! `milena_reports::lag` defines lag.

use std::sync::Arc;

use milena_client::consumer::Isolation;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::codec::Text;
use milena_protocol::ids::{Offset, PartitionIndex, Uuid};
use milena_replication::replicas::partition::Partition;
use milena_reports::lag::OffsetRange;
use milena_reports::lag::PartitionLag;

use crate::broker::Broker;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupOffset {
    pub topic: Text,
    /// The topic's id at the time of the commit; zero if unknown.
    pub topic_id: Uuid,
    pub partition: PartitionIndex,
    /// The offset of the next record that the group will read.
    pub offset: Offset,
}

impl GroupOffset {
    /// Returns the local partition, if this broker leads or follows it. A follower learns the end
    /// offset slightly later. Returns `None` if the topic was deleted, even if it was recreated
    /// under the same name.
    pub fn find(&self, broker: &Broker) -> Option<Arc<Partition>> {
        let image = broker.metadata.image();
        let topic_id = image.topic(&self.topic)?.id();
        let hosted = || broker.replicas.hosting(&topic_id, self.partition).ok();
        if self.is_there(&image) { hosted() } else { None }
    }

    /// Returns whether the partition exists and belongs to the topic for which the offset was
    /// committed.
    pub fn is_there(&self, image: &MetadataImage) -> bool {
        image.topic(&self.topic).is_some_and(|topic| {
            let is_of_it = self.topic_id == Uuid::ZERO || self.topic_id == topic.id();
            is_of_it && topic.partition(self.partition).is_some()
        })
    }
}

/// Returns the offsets that can be read in a local replica.
pub fn local_range(partition: &Partition, isolation: Isolation) -> OffsetRange {
    let offsets = partition.reader().offsets();
    let end = match isolation {
        Isolation::ReadUncommitted => offsets.high_watermark,
        Isolation::ReadCommitted => partition.last_stable_offset(),
    };
    OffsetRange { first: offsets.log_start_offset, end }
}

/// Sets the age of a lag whose range is known. That reads one batch, or only its header if the
/// group is at its start, and may block on the disk, but not on the remote tier.
pub fn read_age(
    broker: &Broker,
    lag: &mut PartitionLag,
    partition: &Partition,
    isolation: Isolation,
) {
    let (Some(next), Some(range), None) = (lag.next(), lag.range, lag.age) else { return };
    let hides_aborted = isolation == Isolation::ReadCommitted;
    match broker.tiering.first_timestamp_from(partition, (next, range.end), hides_aborted) {
        Ok(oldest) => lag.set_oldest(oldest, broker.clock.now()),
        Err(error) => debug!(%partition, %error, "cannot determine the age of a lag"),
    }
}
