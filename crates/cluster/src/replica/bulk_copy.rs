//! Which followers are bulk copies, which must leave disk space to the writes of other partitions.

use milena_protocol::ids::NodeId;

use crate::configs::min_in_sync;
use crate::metadata::image::PartitionImage;

/// Whether a node's replica is a bulk copy: a reassignment adds it, or it is rebuilt from an empty
/// log while its partition takes writes without it. A replica that only lags is none, because it
/// needs no more space than if it had stayed in sync.
pub fn is_bulk_copy(
    partition: &PartitionImage,
    node: NodeId,
    began_empty: bool,
    min_insync_replicas: usize,
) -> bool {
    let takes_writes =
        partition.isr.len() >= min_in_sync(min_insync_replicas, partition.replicas.len());
    !partition.isr.contains(&node)
        && (partition.adding_replicas.contains(&node) || began_empty && takes_writes)
}
