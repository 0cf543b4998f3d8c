//! Operators' commands for which Kafka has no API. They travel as ExecuteCommand requests.

mod kinds;
pub mod legacy;
mod send;

pub use kinds::{CaCommand, Command, RestoreTopic, SkipDamaged};
pub use send::execute;
