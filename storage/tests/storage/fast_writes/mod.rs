//! The write buffer and the sync journal, under crashes, power cuts and damage.

mod buffer;
mod damage;
mod failed_syncs;
pub mod fixture;
mod journal;
mod lagging_readers;
mod last_write;
mod model;
#[cfg(feature = "long")]
mod planted_bugs;
mod salvage;
mod shared_journal;
mod slow_logs;
mod spans;
mod undelivered;
