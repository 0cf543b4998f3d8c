//! The pages of links that mirror another cluster.

pub mod actions;
pub mod create;
mod display;
pub mod link;
pub mod list;
pub mod reverse;
