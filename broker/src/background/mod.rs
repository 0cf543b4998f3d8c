//! Background tasks that run alongside request handling until the runtime shuts down.

pub mod audit_topic;
pub mod broker_liveness;
pub mod certificates;
pub mod client_metrics;
pub mod coordinators;
pub mod decoy_secret;
pub mod directory_moves;
pub mod failure_detection;
pub mod left_letters;
pub mod log_cleaner;
pub mod log_directories;
pub mod log_repair;
pub mod node_identity;
mod own_topic;
pub mod reachability;
pub mod retention;
pub mod scrubber;
pub mod share_states;
pub mod stall_watch;
pub mod truststores;
pub mod txn_markers;
