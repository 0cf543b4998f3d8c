//! Replication throttles (KIP-73), and the pause of copies that lack disk space.

pub mod copy_pause;
mod copy_turns;
pub mod partition_throttle;
pub mod replication_quotas;
