//! The matrix of docs/secure/authentication.md: each credential, each way in and each way of ending
//! access.

pub mod cluster;
pub mod issuers;
mod matrix;
mod node_removal;
mod reauthentication;
mod servers;
mod token_origins;
mod ways;
pub mod wire;
