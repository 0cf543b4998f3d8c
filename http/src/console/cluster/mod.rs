//! The pages about the cluster as a whole, and about its nodes.

pub mod balance;
pub mod disks;
pub mod drain;
pub mod header;
pub mod leaders;
pub mod metrics;
pub mod node;
pub mod nodes;
pub mod reassignment_forms;
pub mod reassignments;
pub mod repairs;
pub mod submissions;
