//! Decides how long a loss of unsynced records stays recorded in the data directories.
//!
//! A broker that is elected as the last known leader after such a loss first looks for a longer log
//! on the other replicas. It must still do so if it restarts before that has happened.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::metadata::image::{MetadataImage, PartitionImage};
use milena_protocol::ids::NodeId;

use crate::broker::Broker;
use crate::system::blocking;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Clears the record of a loss once it can affect no election. Call it after registration.
pub(super) async fn clear_when_settled(broker: Arc<Broker>) {
    while broker.replicas.directories().iter().any(|it| it.has_pending_loss() && !it.is_offline()) {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if !is_settled(&broker.metadata.image(), broker.node_id) {
            continue;
        }
        for directory in broker.replicas.directories() {
            let directory = Arc::clone(directory);
            if let Ok(Err(error)) = blocking::spawn(move || directory.clear_pending_loss()).await {
                tracing::debug!(%error, "cannot clear the record of a power loss");
            }
        }
    }
}

/// Whether each partition with other replicas is led by one of those, or by this broker after it
/// has compared the logs.
fn is_settled(image: &MetadataImage, node: NodeId) -> bool {
    let is_pending = |partition: &PartitionImage| {
        let is_comparing = partition.leader == node && partition.leader_recovery_state != 0;
        partition.replicas.len() > 1
            && partition.replicas.contains(&node)
            && (partition.leader == NodeId::NONE || is_comparing)
    };
    !image.topics().any(|topic| topic.partitions().any(|(_, partition)| is_pending(partition)))
}
