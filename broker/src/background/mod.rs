//! Background tasks that run alongside request handling until the runtime shuts down.

pub mod broker_liveness;
pub mod coordinators;
pub mod decoy_secret;
pub mod directory_moves;
pub mod failure_detection;
pub mod left_letters;
pub mod log_cleaner;
pub mod log_directories;
pub mod log_repair;
pub mod retention;
pub mod scrubber;
pub mod share_states;
pub mod stall_watch;
pub mod txn_markers;
