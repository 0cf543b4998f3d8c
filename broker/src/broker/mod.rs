//! [`Broker`], the state that all connections share.

pub mod advertised_endpoints;
pub mod readiness;
mod state;

pub use state::{Broker, Subsystems};
