//! Partition reassignment: planning, throttling and running it to completion. The command line and
//! the console share this code, through a cluster client.

mod leftover_throttle;
mod plan;
mod run;
mod throttle;
mod verdicts;

pub use milena_cluster::placement::{ClusterSnapshot, PlacementGoal, PlannedMove};
pub use plan::{build_snapshot, move_goal, reassignment};
pub use run::{MigrationError, MigrationObserver, ReplicaMigration, start_moves};
pub use throttle::{RATE_KEYS, REPLICA_LIST_KEYS, ReplicationThrottle, remove_limits, set_rates};
pub use verdicts::{
    ControllerVerdicts, PartitionWait, ReassignmentWaits, WaitReason, avoided_brokers,
};
