//! Finds out why a node is slow or stalls: the stall watch and the flight recorder.

pub mod clients;
pub mod flight_recorder;
pub mod stall_watch;
