//! What consumer, share and streams groups have in common.

mod pace;
mod topic_hash;

pub use pace::{AssignmentPacer, PaceSettings};
pub use topic_hash::MetadataHash;
