//! Formats and parses human-readable values.

pub mod controls;
pub mod counts;
pub mod duration;
pub mod json_checksum;
pub mod names;
pub mod node_ids;
pub mod setting;
pub mod size;
pub mod timestamp;
