//! Replication throttles (KIP-73).

mod copy_turns;
pub mod partition_throttle;
pub mod replication_quotas;
