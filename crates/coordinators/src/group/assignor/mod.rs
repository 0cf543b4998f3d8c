//! Assignors, which distribute the partitions among the members of a consumer group (KIP-848).
//!
//! They are pure functions over ordered maps, so a group gets the same assignment on every node and
//! in every run.

mod kind;
mod range;
mod spec;
mod uniform;

pub use milena_cluster::configs::AssignorKind;
pub use spec::{GroupAssignment, GroupSpec, MemberSubscription, PartitionsByTopic};
