//! The rules of the backup: when the cluster's own state is saved in the bucket, what is deleted
//! there, and what a restored cluster does with it. A driver reads, gets a plan here, and applies
//! it. [`crate::tier`] has the rules of the records.

mod copy_witness;
mod horizon;
mod metadata_saver;
mod offset_saver;
mod omission;
mod purge_repeats;
mod removal_barrier;
mod restore_steps;
mod schedule;
#[cfg(test)]
mod tests;
mod thinning;
mod topic_check;
mod versions;

pub use copy_witness::CopyWitness;
pub use horizon::Horizon;
pub use metadata_saver::{MetadataSave, MetadataSaver};
pub use offset_saver::OffsetSaver;
pub use omission::Omission;
pub use purge_repeats::PurgeRepeats;
pub use removal_barrier::{LogStarts, RemovalBarrier};
pub use restore_steps::{RestoreStep, is_new_and_alone, metadata_steps, with_added_partitions};
pub use schedule::{StateSchedule, controller_pause, recheck_interval, thinning_pause, tree_pause};
pub use thinning::VersionRetention;
pub use topic_check::has_topics;
pub use versions::{
    CoordinatorOffsets, OffsetReading, OffsetVersion, PeerClock, ReadingTime, RestoredOffsets,
    UndatedOffsets,
};
