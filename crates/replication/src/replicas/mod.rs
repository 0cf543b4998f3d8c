//! The partitions that this broker hosts: their logs, their roles, the requests that wait for
//! them, and their maintenance.

mod append_result;
pub mod context;
mod data_directories;
pub mod directory_moves;
mod disk_failures;
pub mod error_codes;
pub mod event_digest;
pub mod fetch_session;
pub mod fetcher;
pub mod follower_step;
mod full_disks;
mod incomplete_replicas;
mod initial_copy;
pub mod isr_changes;
pub mod leadership;
pub mod log_config;
pub mod maintenance;
mod opening_queue;
pub mod partition;
pub mod partition_throttle;
pub mod partition_waiters;
mod pending_acks;
pub mod planted;
mod promotion;
pub mod registry;
mod removed_logs;
pub mod replay;
mod replica_manager;
pub mod replica_positions;
mod replica_state;
pub mod replica_syncs;
pub mod replication_quotas;
pub mod role;
mod stable_offset;
pub mod sweep;
pub mod tier_link;
mod transaction_gate;
pub mod unreachable_leaders;

#[doc(hidden)]
pub use removed_logs::parse as parse_removed_logs;
pub use replica_manager::ReplicaManager;
