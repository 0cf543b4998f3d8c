//! The controller's part in mirroring: operators' commands, and the steps of links' coordinators.

mod commands;
mod edits;
mod steps;
mod switches;

pub use commands::CommandContext;
