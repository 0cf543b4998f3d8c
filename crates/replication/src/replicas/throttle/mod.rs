//! Replication throttles (KIP-73), and the pause of copies that lack disk space.

pub mod copy_pause;
pub(crate) mod copy_turns;
pub mod replication_quotas;
