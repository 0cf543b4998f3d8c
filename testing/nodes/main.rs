//! Tests of real `milena` processes.
//!
//! They are a target of the package in `cli`, so that Cargo builds the binary before they run.

mod cluster;
mod commands;
mod durability;
mod mock_s3;
mod mock_server;
mod protocol;
mod queue_work;
mod rest;
mod security;
