//! The pages about consumer, share and streams groups.

pub mod delete;
pub mod detail;
pub mod header;
pub mod list;
pub mod offsets;
pub mod progress;
pub mod reset;
pub mod settings;
