//! The pages about topics.

pub mod header;
