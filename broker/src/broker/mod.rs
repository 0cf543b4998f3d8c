//! [`Broker`], the state that all connections share, and the steps that several handlers take on
//! it: resolving topics, calling a coordinator and forwarding a change to the active controller.

pub mod advertised_endpoints;
pub mod client_change;
pub mod described_groups;
pub mod forward;
pub mod groups;
pub mod leader_hint;
pub mod readiness;
pub mod resolve;
pub mod share_member;
mod state;
pub mod throttle;
pub mod transactions;

pub use state::{Broker, Subsystems};
