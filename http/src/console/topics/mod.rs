//! The pages about topics.

pub mod actions;
pub mod create;
pub mod groups;
pub mod header;
pub mod list;
pub mod lookup;
mod mirror;
pub mod overview;
pub mod partitions;
mod replication;
pub mod setting_field;
pub mod settings;
mod tier;
pub mod trim;
