//! The cluster in the bucket: its metadata and group offsets, restoring it, and checking it.

mod checkpoints;
mod metadata;
mod offsets;
mod purge;
mod rebuild;
mod restore;
mod verify;

pub use checkpoints::{load_checkpoints, save_checkpoints};
pub use metadata::{EmptyBucket, check_owner, load_cluster, save_cluster};
pub use offsets::{delete_stale_offsets, save_offsets, verify_offsets};
pub use purge::purge_topic;
pub use rebuild::{ManifestRebuilder, RebuildReport};
pub use restore::{RestoreMode, RestorePlan, RestoreReport, RestoredTopic, prepare_restore};
pub use verify::{
    PartitionCheck, VerifyDepth, missing_manifest, stored_partitions, stored_topics,
    verify_partition,
};
