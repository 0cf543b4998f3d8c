//! The lower layers of a node: its replicas, and the configuration, security, limits, telemetry
//! and connections to peers that they need.
//!
//! `milena_broker` adds the listeners, the handlers and the other drivers. Nothing here is a stable
//! API.

#![forbid(unsafe_code)]

#[macro_use]
pub mod log_macros;

pub mod config;
pub mod limits;
pub mod metadata;
pub mod peers;
pub mod replicas;
pub mod request;
pub mod security;
pub mod system;
pub mod telemetry;
