//! The replicas of a node, and its connections to other nodes. Nothing here is a stable API.

#![forbid(unsafe_code)]

#[macro_use]
extern crate milena_runtime;

pub mod peers;
pub mod replicas;
