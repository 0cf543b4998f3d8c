//! Installs and runs other programs, for `cargo xtask`, the interop suites and the test harness.
//!
//! It is the one launcher of real nodes: [`layout`] has a cluster's settings, [`node`] the command
//! and the process, and [`milena`] a node that logs to a file.

mod blocking_calls;
pub mod check;
pub mod environment;
pub mod layout;
pub mod milena;
pub mod node;
pub mod packages;
pub mod parallel;
pub mod ports;
pub mod process;
pub mod program;
