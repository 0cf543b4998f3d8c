//! The cluster in the bucket: its metadata and group offsets, restoring it, and checking it.

mod metadata;
mod offsets;
mod purge;
mod restore;
mod verify;

pub use metadata::{EmptyBucket, check_owner, load_cluster, save_cluster};
pub use offsets::{delete_stale_offsets, save_offsets, verify_offsets};
pub use purge::purge_topic;
pub use restore::{RestoreMode, RestorePlan, RestoreReport, RestoredTopic, prepare_restore};
pub use verify::{
    PartitionCheck, VerifyDepth, missing_manifest, stored_partitions, stored_topics,
    verify_partition,
};
