//! Simulations of whole brokers.

mod brokers;
mod bucket;
mod command;
mod enumeration;
mod error_codes;
mod lossy_restart;
mod machines;
mod mirror;
mod mirror_clocks;
mod network_paths;
mod partial_failures;
#[cfg(feature = "long")]
mod planted_bugs;
mod queues;
#[cfg(feature = "long")]
mod replays;
mod slow_disks;
mod steps;
mod sync_delays;
mod sync_order;
mod written_partition;
