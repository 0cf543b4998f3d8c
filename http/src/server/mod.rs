//! The HTTP listener: connections, TLS, authentication and routing.

mod admission;
mod authentication;
mod claimed_identity;
pub mod dev_control;
mod documented_route;
mod host;
pub mod listener;
mod own_wakes;
mod passwords;
mod revocation;
mod routes;
pub mod startup;
mod tls;
