//! The error for a write to a read-only topic.

use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::mirror::ledger::{MirrorPhase, TopicLinkage};
use milena_protocol::error_code::ErrorCode;
use milena_replication::replicas::error_codes::AppendFault;
use milena_replication::replicas::partition::Partition;

/// Explains why a partition has rejected a batch as read-only.
pub fn write_rejection(image: &MetadataImage, partition: &Partition) -> AppendFault {
    let linkage = TopicLinkage::of(image, partition.topic_id()).unwrap_or_default();
    // The partitions get new metadata a moment before the handlers do.
    let Some(message) = linkage.rejection(partition.topic()) else {
        return ErrorCode::NOT_LEADER_OR_FOLLOWER.into();
    };
    match linkage.mirror {
        // Producers retry this error until the topic is open.
        Some(mirror) if matches!(mirror.phase, MirrorPhase::Promoting(_)) => {
            let why = format!("link {} is promoting this topic", mirror.link);
            AppendFault::explained(ErrorCode::NOT_ENOUGH_REPLICAS, &why)
        }
        _ => AppendFault { message: Some(message), ..ErrorCode::POLICY_VIOLATION.into() },
    }
}
