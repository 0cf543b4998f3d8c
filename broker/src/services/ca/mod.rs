//! The built-in certificate authority of a secure cluster: each node's identity, the service from
//! which nodes get certificates and keys, and the commands of administrators. The rules are in
//! `milena_cluster::trust`.

pub mod certificates;
mod commands;
mod controller;
mod file_warnings;
pub mod identity;
pub mod node_gate;
mod peers;
pub mod rotation;
mod service;
mod status;
mod token_key;

pub use commands::{execute, on_voter_removed};
pub use controller::{lead, trusted_cas};
pub use peers::CaPeers;
pub use status::{CaStatus, CaStatusQuery};
