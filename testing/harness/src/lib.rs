//! Starts real `milena` processes and talks to them, for the whole-node tests in `testing/nodes`.
//!
//! Every function panics on failure, with a message for the test's output.

pub mod background;
mod binary;
pub mod client;
pub mod command;
pub mod files;
pub mod group_client;
mod poll;
pub mod process;
pub mod registry_client;
pub mod rest_client;
pub mod settings;
pub mod strict_topic;
pub mod untested;
pub mod zookeeper_client;

pub use binary::milena;
pub use poll::{LOAD_PAUSE, TIMEOUT};
