//! A partition whose only replica is in a data directory that its broker no longer has.
//!
//! A missing mount or a path that was dropped from `log.dirs` looks like a replaced disk, but still
//! holds the records. So the partition stays offline until the directory is back, or an unclean
//! election gives it up.

use milena_protocol::ids::{NodeId, PartitionIndex, Uuid};

use crate::configs::{ConfigResolver, StaticValues, topic_keys};
use crate::metadata::image::{MetadataImage, PartitionImage};

/// Whether a broker that lacks the directory of its replica must not create an empty log instead.
pub fn awaits_directory(
    image: &MetadataImage,
    node: NodeId,
    topic_id: Uuid,
    index: PartitionIndex,
) -> bool {
    let Some(topic) = image.topic_by_id(topic_id) else { return false };
    let static_values = &StaticValues::default();
    let resolver = ConfigResolver { node, static_values, image };
    topic.partition(index).and_then(only_replica) == Some(node)
        && !resolver.topic(topic.name(), topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE)
}

/// Whether a replica is in a directory that has failed, or that its broker no longer has.
pub fn is_directory_offline(image: &MetadataImage, partition: &PartitionImage, id: NodeId) -> bool {
    let placed = image.broker(id).zip(partition.directory_of(id));
    placed.is_some_and(|(broker, directory)| !broker.has_online_directory(directory))
}

/// Returns the active broker that has the only replica of a partition in an offline directory.
pub(super) fn broker_without_directory(
    image: &MetadataImage,
    partition: &PartitionImage,
) -> Option<NodeId> {
    let broker = image.broker(only_replica(partition)?)?;
    (broker.is_active() && is_directory_offline(image, partition, broker.id)).then_some(broker.id)
}

/// A replica that is still being added has no complete log.
fn only_replica(partition: &PartitionImage) -> Option<NodeId> {
    let is_copying = |id| partition.adding_replicas.contains(id) && !partition.isr.contains(id);
    let mut complete = partition.replicas.iter().filter(|id| !is_copying(*id));
    complete.next().copied().filter(|_| complete.next().is_none())
}
