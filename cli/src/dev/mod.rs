//! `milena dev`: a cluster for tests, whose nodes are child processes.
//!
//! Nothing outlives it, even after SIGKILL. Each node has a process at all times, which only waits
//! while the node is stopped. When its standard input closes, that process removes the temporary
//! data and exits. If all processes are killed at once, the next start removes the data.

mod announcement;
mod arguments;
mod command;
mod detached;
mod directory;
mod forwarder;
mod lifetime;
pub mod node;
mod ports;
mod proxy;
mod run;
mod security;
mod seeding;
mod settings;
mod supervisor;

pub use arguments::Dev;
pub use run::run;
