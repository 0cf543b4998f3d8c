//! Measures in every campaign how long partitions are unavailable, and whether health says so.
//! [`crate::history::outages`] has the rules.

mod leaders;
mod log;
pub mod monitor;
mod probe;
mod topic;
