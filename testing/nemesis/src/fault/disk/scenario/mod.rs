//! Faults that follow a script and check each step against the manual.
//!
//! Each moves a data directory to the device that it needs, with the topology's file system, and
//! writes its own records. Other writes would disturb them, so their rows have no workloads, and
//! `max-outage = 0`.

mod catalog;
mod devices;
mod full_cluster;
mod full_node;
mod setup;

pub use catalog::SCENARIOS;
