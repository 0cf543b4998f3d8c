//! The cluster in the bucket: its metadata, group offsets and ZooKeeper tree, restoring it, and
//! checking it.

mod checkpoints;
mod metadata;
mod offset_versions;
mod offsets;
mod purge;
mod rebuild;
mod restore;
mod token;
mod topic_offsets;
mod verify;
mod zookeeper;

pub use checkpoints::{load_checkpoints, save_checkpoints};
pub use metadata::{EmptyBucket, check_owner, create_cluster, load_cluster, save_cluster};
pub use offset_versions::{pass_barrier, save_versions, store_horizon, thin_versions};
pub use offsets::{delete_stale_offsets, save_offsets, stored_coordinators, verify_offsets};
pub use purge::purge_topic;
pub use rebuild::{ManifestRebuilder, RebuildReport};
pub use restore::{RestoreMode, RestorePlan, RestoreReport, RestoredTopic, prepare_restore};
pub use token::StoredToken;
pub use topic_offsets::load_topic_offsets;
pub use verify::{
    PartitionCheck, VerifyDepth, missing_manifest, stored_partitions, stored_topics,
    verify_partition,
};
pub use zookeeper::{TreeCheck, check_tree, delete_stale_trees, has_tree, load_tree, save_tree};

pub use crate::format::backup::SavedTree;
