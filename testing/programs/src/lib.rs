//! Installs and runs other programs, for `cargo xtask`, the interop suites and the test harness.

mod blocking_calls;
pub mod check;
pub mod environment;
pub mod node;
pub mod packages;
pub mod parallel;
pub mod ports;
pub mod process;
pub mod program;
