//! Finds the brokers whose data this one cannot get, although they may still send heartbeats.

mod monitor;
mod probes;

pub use monitor::watch_paths;
