//! The workloads `records`, `transactions` and `groups`. Each is another mix of the same clients,
//! on a topic of its own.

mod consumer;
mod foreign;
mod group;
mod mix;
pub mod payload;
mod producer;
mod topic;
mod transaction;

pub use mix::create;
