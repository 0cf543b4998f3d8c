//! The runtime of a node: sockets, request handlers and the drivers of the state machines.
//!
//! This crate has all the I/O and none of the rules: `milena_cluster` decides what may happen,
//! `milena_storage` what a log keeps, and `milena_protocol` what bytes mean.

#![forbid(unsafe_code)]

pub mod broker;
pub mod ca;
pub mod config;
pub mod controller;
pub mod coordinators;
pub mod diagnostics;
#[warn(missing_docs)]
pub mod embedded;
pub mod handlers;
pub mod in_process;
pub mod limits;
pub mod membership;
pub mod metadata;
pub mod network;
pub mod node;
pub mod peers;
pub mod replicas;
pub mod request;
pub mod security;
pub mod share;
pub mod system;
pub mod telemetry;
