//! The records of the topic `_schemas`, as all registries write them.

pub mod choice;
pub mod document;
pub mod guid;
pub mod index;
pub mod record;
