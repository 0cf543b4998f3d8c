//! The replicated log: its entries, how they are collected and replayed, and backups.

mod backup;
mod entry;
mod journal;
mod replay;

pub use backup::TreeBackup;
pub(crate) use entry::Entry;
pub(crate) use journal::Journal;
pub use journal::LEASE_MS;
pub use replay::{Recovered, Replay, ReplayError};
