//! Shows what a node is doing and why it is slow: its connected clients, the flight recorder of
//! requests, and the stall watch.

pub mod clients;
pub mod flight_recorder;
mod service_state;
pub mod stall_watch;
mod state;

pub use state::Diagnostics;
