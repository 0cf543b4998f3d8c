//! The partitions that this broker hosts: their logs, their roles, the requests that wait for
//! them, and their maintenance.

pub mod context;
pub mod disks;
pub mod error_codes;
pub mod event_digest;
mod fetch_barrier;
pub mod fetch_session;
pub mod fetcher;
pub mod follower;
pub mod follower_step;
mod incomplete_replicas;
pub mod isr_changes;
pub mod leader;
pub mod log_config;
pub mod maintenance;
pub mod partition;
pub mod partition_waiters;
pub mod planted;
mod producer_budget;
pub mod registry;
pub mod replay;
mod replica_manager;
pub mod replica_positions;
mod replica_state;
pub mod replica_syncs;
pub mod role;
mod slot_signals;
pub mod sweep;
pub mod throttle;
pub mod tier_link;
pub mod write_watch;

#[doc(hidden)]
pub use crate::replicas::disks::removed_logs::parse as parse_removed_logs;
pub use replica_manager::ReplicaManager;
