//! The pages about the schema registry.

pub mod delete;
pub mod difference;
pub mod header;
pub mod list;
pub mod register;
pub mod registry;
pub mod settings;
mod text;
pub mod topics;
mod usage;
mod verdict;
pub mod version;
pub mod warnings;
