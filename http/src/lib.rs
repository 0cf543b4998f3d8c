//! HTTP: the console, Confluent's REST API v3, producing and reading records, health, metrics and
//! the schema registry.
//!
//! Each HTTP handler calls the same function as the Kafka protocol does, with the same request
//! struct, so that both perform the same checks.

#![forbid(unsafe_code)]

mod console;
mod context;
mod monitoring;
mod queues;
mod records;
mod registry;
mod rest;
mod server;

pub use context::dev_cluster::DevControl;
pub use server::dev_control::serve_dev_control;
pub use server::listener::serve;
pub use server::startup::StartupServer;
