//! Replication of one partition: leader, follower, ISR proposals and throttling.

pub mod bulk_copy;
pub mod comparison;
pub mod follower;
pub mod incomplete;
mod leader;
mod partition_state;
mod progress;
mod proposal;
pub mod quota;
pub mod read_replica;
pub mod rejected_batches;
mod rules;
pub mod sync_duty;
mod throttled;
pub mod tombstones;

pub use follower::PartitionFollower;
pub use leader::{
    FetchEffect, LeaderInput, LeaderOutput, LeaderSettings, LeadershipStart, PartitionLeader,
};
pub use partition_state::{PartitionEpochState, ReplicaBroker};
pub use progress::{FetchRejection, FollowerFetch, FollowerProgress};
pub use proposal::{CommittedIsr, IsrProposal, ProposalId};
pub use rules::{KafkaReplicaRules, ReplicaRules};
pub use throttled::ThrottledPartitions;
