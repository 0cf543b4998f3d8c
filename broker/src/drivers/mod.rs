//! Drivers for the state machines in `milena_cluster`. They execute the machines' outputs and
//! contain no rules.

pub mod active_controller;
pub mod controller;
pub mod coordinator;
pub mod metadata_log;
pub mod metadata_publisher;
pub mod producer_ids;
pub mod replay;
