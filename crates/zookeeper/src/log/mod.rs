//! The replicated log: its entries, how they are collected and replayed, and backups.

mod backup;
mod entry;
mod journal;
mod recent_changes;
mod replay;

pub use backup::TreeBackup;
pub(crate) use entry::Entry;
pub use journal::LEASE_MS;
pub(crate) use journal::{FOLLOWER_LEASE_MS, Journal};
pub use replay::{Recovered, Replay, ReplayError};
