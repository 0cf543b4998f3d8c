//! Damage in one replica's segments is never served, is found, and is repaired from another.

mod compaction;
mod damage;
pub mod driver;
pub mod fixture;
mod headers;
mod missing_files;
mod nested_batches;
mod transactions;
