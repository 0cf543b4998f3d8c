//! What every part of a node runs on: its configuration, metadata image, security, limits,
//! telemetry and operating system services. Nothing here is a stable API.

#![forbid(unsafe_code)]

#[macro_use]
pub mod log_macros;

pub mod config;
pub mod decompression;
pub mod jobs;
pub mod limits;
pub mod metadata;
pub mod request;
pub mod security;
pub mod system;
pub mod telemetry;
