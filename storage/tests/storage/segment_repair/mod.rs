//! Damage in one replica's segments is never served, is found, and is repaired from another.

mod compaction;
mod damage;
pub mod fixture;
mod missing_files;
mod transactions;
