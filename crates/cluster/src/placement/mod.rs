//! Decides where replicas go. Every planner is a pure function of a description of the cluster.
//!
//! | Question | Planner |
//! | --- | --- |
//! | Which brokers get a new partition? | [`place_partitions`] |
//! | Which reassignments reach a [`PlacementGoal`]? | [`ClusterSnapshot::plan`] |
//! | Which moves even out the disks of one broker? | [`balance_disks`] |
//!
//! [`crate::balance`] plans for the cluster as a whole.
//!
//! `selection` has the rules that planners share: rack spread, replica counts and preferred leader
//! counts.

mod disks;
mod goal;
mod new_partitions;
mod reassignment;
mod selection;
mod snapshot;

pub use disks::{DiskMove, DiskState, balance_disks};
pub use goal::PlacementGoal;
pub use new_partitions::{PlacementError, emptiest_position, place_partitions};
pub use reassignment::{MoveError, ReassignmentPlan};
pub use snapshot::{
    BrokerState, ClusterSnapshot, OngoingReassignment, PartitionPlacement, PlannedMove,
};
