//! The partition by which messages name the metadata log.

use milena_protocol::ids::{PartitionIndex, Uuid};

/// The topic of the metadata log.
pub const TOPIC: &str = "__cluster_metadata";
/// Its topic id, the same in every cluster.
pub const TOPIC_ID: Uuid = Uuid::from_u128(1);
pub(super) const PARTITION: PartitionIndex = PartitionIndex(0);

pub(super) fn is_metadata_log(topic: &str, partition: PartitionIndex) -> bool {
    topic == TOPIC && partition == PARTITION
}
