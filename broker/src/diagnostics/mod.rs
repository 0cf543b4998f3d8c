//! Finds out why a node is slow or stalls: the stall watch and the flight recorder.

pub mod flight_recorder;
