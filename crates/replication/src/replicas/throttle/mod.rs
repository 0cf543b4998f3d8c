//! Replication throttles (KIP-73).

pub mod partition_throttle;
pub mod replication_quotas;
