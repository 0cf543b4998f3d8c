//! [`Broker`], the state that all connections share.

pub mod advertised_endpoints;
pub mod fault_channel;
pub mod readiness;
mod state;

pub use state::{Broker, Subsystems};
