//! Controllers and records for unit tests.

use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, NodeId, PartitionIndex, Uuid};
use milena_protocol::metadata_record::{MetadataRecord, PartitionRecord, RegisterBrokerRecord};

use super::features;
use super::machine::Controller;
use crate::configs::StaticValues;
use crate::metadata::image::MetadataImage;

impl Controller {
    /// Node 1 with the default settings and an empty log.
    pub(crate) fn empty() -> Self {
        Self::new(NodeId(1), StaticValues::new(), MetadataImage::default())
    }

    /// The same, with the feature levels of a new cluster.
    pub(crate) fn bootstrapped() -> Self {
        let mut controller = Self::empty();
        controller.replay_next(&features::bootstrap(&StaticValues::new()));
        controller.check_invariants();
        controller
    }

    /// Replays records at the end of the log.
    pub(crate) fn replay_next(&mut self, records: &[MetadataRecord]) {
        let base = self.image().offset().plus(1);
        self.replay(base, LeaderEpoch(1), records).expect("the records fit");
    }
}

pub fn broker_record(id: i32, epoch: i64, fenced: bool) -> MetadataRecord {
    let (broker_id, broker_epoch) = (NodeId(id), BrokerEpoch(epoch));
    RegisterBrokerRecord { broker_id, broker_epoch, fenced, ..Default::default() }.into()
}

/// Partition 0, with all replicas in sync and the first one as the leader.
pub fn healthy_partition(topic_id: Uuid, replicas: &[NodeId]) -> PartitionRecord {
    PartitionRecord {
        topic_id,
        partition_id: PartitionIndex(0),
        replicas: replicas.to_vec(),
        isr: replicas.to_vec(),
        leader: replicas[0],
        ..Default::default()
    }
}
