//! The replicated log: its entries, how they are collected for appending, and their replay.

mod entry;
mod journal;
mod replay;

pub(crate) use entry::Entry;
pub(crate) use journal::Journal;
pub use journal::LEASE_MS;
pub use replay::{Recovered, Replay, ReplayError};
