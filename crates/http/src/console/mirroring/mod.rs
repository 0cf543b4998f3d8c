//! The pages of links that mirror another cluster.

pub mod actions;
mod display;
pub mod link;
pub mod list;
pub mod reverse;
